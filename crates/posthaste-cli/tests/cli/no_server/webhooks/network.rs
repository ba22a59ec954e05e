//! OAuth and proxies from the command line.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use posthaste_test_support::Receiver;
use posthaste_testkit::broker::{ForwardProxy, HttpStub};

use super::DRAIN;
use crate::support::{Fixture, HttpRelay, Running, numbered_lines, run};

const RELAY: [&str; 7] = [
    "relay",
    "--lease=5m",
    "--publish-timeout=2m",
    "--max-attempts=1",
    "--grace-period=0s",
    "--http=127.0.0.1:0",
    "-vv",
];

/// Checks that a failure is reported everywhere and costs no attempt, and that all is delivered after `repair`.
fn assert_outage(fixture: &Fixture, config: &str, receiver: &Receiver, reason: &str, repair: impl FnOnce()) {
    let config = ["--config", &fixture.file("posthaste.toml", config)];
    fixture.enqueue(&numbered_lines(20, 10));
    let doctor = fixture.run(&[&["doctor"][..], &config].concat());
    assert!(doctor.code == 1 && doctor.stdout.contains(reason), "{doctor:?}");
    let failed = fixture.run(&[&["relay", "--fail-fast"][..], &config].concat());
    failed.failed_with(1, &[reason]);
    let mut command = fixture.command(&[&RELAY[..], &config].concat());
    let relay = HttpRelay::new(Running::new(command.stderr(Stdio::piped()).spawn().unwrap()));
    relay.until_unready(reason);
    repair();
    fixture.wait_for_status("drained", |status| receiver.requests().len() == 20 || status["dead"] != 0);
    relay.process.signal("TERM");
    let (_, _, log) = relay.process.end();
    assert!(log.contains(reason) && fixture.status()["dead"] == 0, "{log}");
    assert!(receiver.requests().iter().all(|request| request.headers["x-outbox-attempt"] == "1"));
    let printed = fixture.ok(&[&["config", "check"][..], &config].concat());
    let all = format!("{doctor:?} {failed:?} {log} {printed}");
    assert!(!all.contains("s3cret"), "{all}");
    fixture.ok(&[&["doctor"][..], &config].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_endpoint_that_refuses_the_client_is_an_outage() {
    let (fixture, receiver, accepts) = (Fixture::new(), Receiver::new(), Arc::new(AtomicBool::new(false)));
    let is_known = accepts.clone();
    let issuer = HttpStub::start(move |_| {
        let body = r#"{"access_token":"s3cret-token","error":"invalid_client"}"#;
        (if is_known.load(SeqCst) { 200 } else { 401 }, body.into())
    })
    .await;
    let config = format!(
        "[destinations.shop]\nto = '{}'\noauth_token_url = 'http://{}/token'\noauth_client_id = 'relay'\n\
         oauth_client_secret_file = '{}'\noauth_client_auth = 'body'\noauth_scope = ['a', 'b']\n\
         oauth_params = {{ resource = 'r' }}\n",
        receiver.url("/"),
        issuer.address,
        fixture.file("secret", "s3cret\n")
    );
    assert_outage(&fixture, &config, &receiver, "invalid_client", || accepts.store(true, SeqCst));
    assert!(issuer.requests()[0].ends_with("&scope=a+b&resource=r&client_id=relay&client_secret=s3cret"));
    assert_eq!(receiver.requests()[0].headers["authorization"], "Bearer s3cret-token");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_proxy_is_an_outage() {
    for status in [407, 503] {
        let (fixture, receiver, proxy) = (Fixture::new(), Receiver::new(), ForwardProxy::start().await);
        proxy.refuse(Some(status));
        let url = receiver.url("/").replace("127.0.0.1", "receiver.invalid");
        let config = format!("[destinations.shop]\nto = '{url}'\nproxy = '{}'\n", proxy.url());
        let reason = format!("through proxy {}", proxy.address);
        assert_outage(&fixture, &config, &receiver, &reason, || proxy.refuse(None));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_variables_apply_only_on_request() {
    for (set, no_proxy, is_proxied, warnings) in [
        ("proxy=", "", false, 1),
        ("proxy=none", "", false, 0),
        ("proxy=env", "other.invalid", true, 0),
        ("proxy=env", "127.0.0.0/8", false, 0),
        ("proxy_file=url", "*", true, 0),
    ] {
        let (fixture, receiver, proxy) = (Fixture::new(), Receiver::new(), ForwardProxy::start().await);
        fixture.file("url", proxy.url() + "\n");
        fixture.enqueue_one(&["--event-type", "e"]);
        let mut command = fixture.command(&[&DRAIN[..], &[&receiver.url("/"), "--set", set]].concat());
        command.env("HTTP_PROXY", proxy.url()).env("https_proxy", proxy.url()).env("no_proxy", no_proxy);
        let result = run(command, b"");
        assert!(result.code == 0 && !result.stderr.contains("s3cret"), "{result:?}");
        assert_eq!(
            result.stderr.lines().filter(|line| line.contains("proxy")).count(),
            warnings,
            "{result:?}"
        );
        assert_eq!((receiver.received(), proxy.requests().len()), (1, is_proxied.into()), "{set}");
    }
}

#[test]
fn an_unusable_proxy_variable_matters_only_if_the_url_needs_it() {
    let check = |url: &str, variables: &[(&str, &str)]| {
        let mut command = Fixture::bare().command(&["config", "check", "--set=proxy=env", "--to", url]);
        command.current_dir("/").envs(variables.iter().copied());
        run(command, b"")
    };
    let socks = ("HTTP_PROXY", "socks5://127.0.0.1:1");
    check("https://127.0.0.1", &[socks, ("HTTPS_PROXY", "localhost")]).succeeded();
    check("http://127.0.0.1", &[socks, ("NO_PROXY", "127.0.0.1")]).succeeded();
    check("http://127.0.0.1", &[socks]).failed_with(2, &["HTTP_PROXY: the scheme socks5"]);
}

#[test]
fn several_destinations_without_a_proxy_cause_one_warning() {
    let fixture = Fixture::new();
    let config = "[destinations.a]\nto = 'http://127.0.0.1:1'\n[destinations.b]\nto = 'http://127.0.0.1:1'\n\
                  [[routes]]\nevent_type = 'a'\nto = 'a'\n[[routes]]\nto = 'b'\n";
    let mut command =
        fixture.command(&["relay", "--drain", "--config", &fixture.file("posthaste.toml", config)]);
    command.env("HTTPS_PROXY", "http://127.0.0.1:1");
    let result = run(command, b"");
    assert_eq!(result.stderr.matches("ignoring HTTPS_PROXY").count(), 1, "{result:?}");
}

#[test]
fn config_check_shows_a_proxy_without_credentials_and_refuses_socks() {
    let check = |set| Fixture::bare().run(&["config", "check", "--to", "http://127.0.0.1/", "--set", set]);
    for (set, shown) in
        [("proxy=env", "env"), ("proxy=http://a:1", "http://a:1"), ("proxy=u:s3cret@a:1", "***")]
    {
        let printed = check(set).succeeded();
        assert!(printed.contains(&format!("proxy = \"{shown}\"")), "{printed}");
    }
    check("proxy=socks5://a:1").failed_with(2, &["socks5 is not supported"]);
}
