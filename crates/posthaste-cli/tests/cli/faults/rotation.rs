//! A running relay whose destination's secret and URL files are rewritten.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use posthaste_test_macros::needs;
use posthaste_test_support::{Node, Receiver};
use posthaste_testkit::broker::HttpStub;

use crate::support::{Fixture, Watchdog, numbered_lines, until, until_matches};

const RELOADED: &str = "reloaded the destination's files";
const KEPT: &str = "keeping their previous contents";
const FALLBACK: &str = "using their previous contents";

/// A relay that dead-letters a message after one failed attempt. Every secret in these tests contains `s3cr`.
pub(crate) struct Relay<'a> {
    fixture: &'a Fixture,
    child: Child,
    _watchdog: Watchdog,
    enqueued: usize,
}

impl<'a> Relay<'a> {
    pub(crate) fn start(fixture: &'a Fixture, arguments: &[&str]) -> Self {
        Self::start_with(fixture, arguments, |_| {})
    }

    pub(crate) fn start_with(
        fixture: &'a Fixture,
        arguments: &[&str],
        prepare: impl FnOnce(&mut Command),
    ) -> Self {
        Self::spawn(fixture, &[&["--grace-period=0s"], arguments].concat(), prepare)
    }

    /// The grace period covers the time in which a server refuses all credentials.
    fn with_grace_period(fixture: &'a Fixture, arguments: &[&str]) -> Self {
        Self::spawn(fixture, arguments, |_| {})
    }

    fn spawn(fixture: &'a Fixture, arguments: &[&str], prepare: impl FnOnce(&mut Command)) -> Self {
        let mut command = fixture.command(&["relay", "--max-attempts=1", "--lease=5m"]);
        command.args(arguments).stderr(fs::File::create(fixture.path("log")).unwrap());
        prepare(&mut command);
        let child = command.spawn().unwrap();
        Self { fixture, _watchdog: Watchdog::new(&child), child, enqueued: 0 }
    }

    pub(crate) fn enqueue(&mut self, count: usize) {
        self.fixture.enqueue(&numbered_lines(count, 10));
        self.enqueued += count;
    }

    /// Enqueues messages, and waits until all messages so far are published.
    pub(crate) fn deliver(&mut self, count: usize) {
        self.enqueue(count);
        let count = |state| self.fixture.list(&["--state", state, "--limit=1000"]).len();
        let poll = || (count("processed"), count("dead"), self.log());
        let (_, dead, log) = until_matches("delivery", poll, |(done, dead, _)| done + dead == self.enqueued);
        assert_eq!(dead, 0, "{log}");
    }

    pub(crate) fn log(&self) -> String {
        let log = fs::read_to_string(self.fixture.path("log")).unwrap();
        assert!(!log.contains("s3cr"), "{log}");
        log
    }

    /// Waits until the log has this text exactly `count` times.
    pub(crate) fn wait_for_log(&self, text: &str, count: usize) {
        until_matches(text, || self.log(), |log| log.matches(text).count() == count);
    }

    pub(crate) fn wait_for_reload(&self, count: usize) {
        self.wait_for_log(RELOADED, count);
    }

    pub(crate) fn stop(mut self) {
        assert!(Command::new("kill").arg(self.child.id().to_string()).status().unwrap().success());
        assert!(self.child.wait().unwrap().success(), "{}", self.log());
    }
}

impl Drop for Relay<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// A receiver that answers 401 unless a request contains the current token.
async fn receiver(token: &'static str) -> (HttpStub, Arc<Mutex<&'static str>>) {
    let valid = Arc::new(Mutex::new(token));
    let shared = valid.clone();
    let respond = move |request: &str| {
        let is_valid = request.contains(&format!("Bearer {}\r\n", shared.lock().unwrap()));
        (if is_valid { 200 } else { 401 }, String::new())
    };
    (HttpStub::start(respond).await, valid)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_message_dies_when_a_token_is_rotated() {
    let (fixture, (stub, valid)) = (Fixture::new(), receiver("s3cret-1").await);
    fixture.file("token", "s3cret-1\n");
    let mut relay = Relay::with_grace_period(
        &fixture,
        &["--to", &format!("http://{}", stub.address), "--set=token_file=token"],
    );
    relay.deliver(10);

    // The file and the receiver change together.
    fixture.file("token", "s3cret-2\n");
    *valid.lock().unwrap() = "s3cret-2";
    relay.deliver(100);

    // The receiver changes first, and the file is written in two steps.
    *valid.lock().unwrap() = "s3cret-3";
    let before = stub.requests().len();
    relay.enqueue(100);
    until("refusals", || stub.requests().len() > before + 10);
    fixture.file("token", "s3cr");
    relay.wait_for_reload(2);
    fixture.file("token", "s3cret-3\n");
    relay.deliver(1);

    // The file changes first.
    fixture.file("token", "s3cret-4\n");
    relay.wait_for_reload(4);
    relay.deliver(20);
    relay.wait_for_log(FALLBACK, 1);
    *valid.lock().unwrap() = "s3cret-4";
    relay.deliver(20);
    assert!(stub.requests().iter().all(|request| request.contains("x-outbox-attempt: 1\r\n")));
    relay.stop();
}

#[test]
fn a_url_file_is_followed_unless_it_is_unusable() {
    for arguments in [["--to-file", "url"], ["--config", "posthaste.toml"]] {
        let (fixture, receiver) = (Fixture::new(), Receiver::new());
        fixture.file("posthaste.toml", "[destinations.shop]\nto_file = 'url'\n");
        fixture.file("url", receiver.url("/s3cret-1"));
        let mut relay = Relay::start(&fixture, &arguments);
        relay.deliver(1);
        fs::remove_file(fixture.path("url")).unwrap();
        relay.wait_for_log("url cannot be read", 1);
        for (content, cause) in [("http://s3cret@", "invalid webhook URL"), ("null", "HTTP to null in url")] {
            fixture.file("url", content);
            relay.wait_for_log(cause, 1);
        }
        relay.deliver(1);
        fixture.file("url", receiver.url("/s3cret-2"));
        relay.wait_for_reload(1);
        relay.deliver(1);
        relay.wait_for_log(KEPT, 3);
        let paths: Vec<_> = receiver.requests().into_iter().map(|request| request.uri).collect();
        assert_eq!(paths, ["/s3cret-1", "/s3cret-1", "/s3cret-2"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_a_new_server_refuses_does_not_go_to_the_previous_one() {
    let (fixture, old) = (Fixture::new(), Receiver::new());
    let refuse = |request: &str| (if request.contains("invalid") { 422 } else { 200 }, String::new());
    let new = HttpStub::start(refuse).await;
    fixture.file("url", old.url("/"));
    let mut relay = Relay::start(&fixture, &["--to-file=url"]);
    relay.deliver(1);
    fixture.file("url", format!("http://{}", new.address));
    relay.wait_for_reload(1);
    let id = fixture.enqueue_one(&["--event-type=invalid"]);
    let shown = until_matches("its result", || fixture.show(&id), |it| it["settled_at"].is_string());
    assert_eq!((shown["state"].as_str(), old.requests().len()), (Some("dead"), 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_wait_for_a_new_address_that_answers_401() {
    let old =
        HttpStub::start(|request| (if request.contains("/a?tenant=1") { 200 } else { 401 }, String::new()))
            .await;
    let new = HttpStub::start(|_| (401, String::new())).await;
    let requests = || [old.requests(), new.requests()].concat();
    let count = |text: &str| requests().iter().filter(|request| request.contains(text)).count();
    let old_url = format!("http://{}/a?tenant=1", old.address);

    for new_url in [
        format!("http://{}/a?tenant=1", new.address),
        format!("http://{}/b?tenant=1", old.address),
        format!("http://{}/a?tenant=2", old.address),
    ] {
        let fixture = Fixture::new();
        fixture.file("url", &old_url);
        let mut relay = Relay::with_grace_period(&fixture, &["--to-file=url"]);
        relay.deliver(1);
        fixture.file("url", &new_url);
        relay.wait_for_reload(1);

        let id = fixture.enqueue_one(&["--event-type=moved"]);
        until("a retry", || count(&id) >= 2);
        assert_eq!(fixture.list(&["--state", "processed"]).len(), 1, "{new_url}");
        assert!(!old.requests().iter().any(|it| it.contains(&id) && it.contains("/a?tenant=1")), "{new_url}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_address_may_refuse_new_credentials_with_400() {
    let check = |request: &str| (if request.contains("token=s3cret-1") { 200 } else { 400 }, String::new());
    let (fixture, stub) = (Fixture::new(), HttpStub::start(check).await);
    fixture.file("url", format!("http://{}/?token=s3cret-1", stub.address));
    let mut relay = Relay::start(&fixture, &["--to-file=url"]);
    relay.deliver(1);
    fixture.file("url", format!("http://{}/?token=s3cret-2", stub.address));
    relay.wait_for_reload(1);
    relay.deliver(5);
}

#[test]
fn a_swapped_symlink_is_followed_and_a_pipe_is_read_once() {
    use std::io::Write;
    use std::os::unix::fs::symlink;
    let (fixture, receiver) = (Fixture::new(), Receiver::new());
    let secret = "whsec_s3crets3crets3crets3crets3cretAA";
    for version in 1..=2 {
        fs::create_dir(fixture.path(&format!("v{version}"))).unwrap();
        fixture.file(&format!("v{version}/headers"), format!("Tenant: {version}"));
        fixture.file(&format!("v{version}/secret"), format!("{secret}\n").repeat(version));
    }
    symlink("v1", fixture.path("data")).unwrap();
    let (pipe, mut writer) = std::io::pipe().unwrap();
    writer.write_all(b"s3cret").unwrap();
    drop(writer);
    let arguments =
        ["--to", &receiver.url("/"), "--set=token_file=/dev/stdin", "--set=headers_file=data/headers"];
    let mut relay = Relay::start_with(&fixture, &arguments, |command| {
        command.stdin(Stdio::from(pipe)).env("POSTHASTE_DESTINATION_SECRET_FILE", "data/secret");
    });
    relay.deliver(1);
    symlink("v2", fixture.path("next")).unwrap();
    fs::rename(fixture.path("next"), fixture.path("data")).unwrap();
    relay.wait_for_reload(1);
    relay.deliver(1);
    for (version, request) in (1..).zip(receiver.requests()) {
        assert_eq!(request.headers["authorization"], "Bearer s3cret");
        assert_eq!(request.headers["tenant"], version.to_string());
        assert_eq!(request.headers["webhook-signature"].matches("v1,").count(), version);
    }
}

#[cfg(feature = "sqs")]
#[posthaste_test_macros::tier(cloud)]
#[tokio::test(flavor = "multi_thread")]
async fn changed_aws_credentials_are_used_while_the_old_ones_still_work() {
    let respond = |_: &str| {
        (200, r#"{"Successful":[{"Id":"0","MessageId":"m","MD5OfMessageBody":"x"}],"Failed":[]}"#.to_owned())
    };
    let (fixture, stub) = (Fixture::new(), HttpStub::start(respond).await);
    let write = |id| {
        fixture.file("aws", format!("[default]\naws_access_key_id={id}\naws_secret_access_key=s3cret\n"))
    };
    write("FIRST");
    let url = format!("sqs://http://{}/123456789012/q?region=us-east-1", stub.address);
    let mut relay = Relay::start_with(&fixture, &["--to", &url], |command| {
        command.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_CONFIG_FILE", "/dev/null");
        command.env("AWS_SHARED_CREDENTIALS_FILE", "aws");
    });
    relay.deliver(1);
    write("SECOND");
    relay.wait_for_reload(1);
    relay.deliver(1);
    assert!(stub.requests().last().unwrap().contains("Credential=SECOND/"));
}

/// The first publish comes after the file is lost, and the server's first answers are an outage.
#[cfg(all(feature = "pubsub", feature = "sqs"))]
#[posthaste_test_macros::tier(cloud)]
#[tokio::test(flavor = "multi_thread")]
async fn cloud_credentials_outlast_their_file_and_an_outage() {
    const ACCEPTED: &str = r#"{"access_token":"t","token_type":"Bearer","expires_in":3600,"messageIds":["1"],
        "Successful":[{"Id":"0","MessageId":"m","MD5OfMessageBody":"x"}],"Failed":[]}"#;
    for service in ["sqs", "pubsub"] {
        let first_request = std::sync::OnceLock::new();
        let respond = move |request: &str| {
            // A client is replaced once it has failed and is a second old.
            let is_down = first_request.get_or_init(tokio::time::Instant::now).elapsed().as_millis() < 1_500;
            if is_down && !request.starts_with("POST /token") {
                (503, String::new())
            } else {
                (200, ACCEPTED.to_owned())
            }
        };
        let (fixture, stub) = (Fixture::new(), HttpStub::start(respond).await);
        let (url, credentials) = if service == "sqs" {
            let profile = "[default]\naws_access_key_id=FIRST\naws_secret_access_key=s3cret\n";
            (format!("sqs://http://{}/123456789012/q?region=us-east-1", stub.address), profile.to_owned())
        } else {
            let url = format!("pubsub://p/orders?authenticate=true&endpoint={}", stub.address);
            (url, google_user(&stub, "s3cret"))
        };
        fixture.file("credentials", credentials);
        let mut relay = Relay::start_with(&fixture, &["--to", &url], |command| {
            command.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_CONFIG_FILE", "/dev/null");
            command.env("AWS_SHARED_CREDENTIALS_FILE", "credentials");
            command.env("GOOGLE_APPLICATION_CREDENTIALS", "credentials");
        });
        relay.wait_for_log("relay started", 1);
        fs::remove_file(fixture.path("credentials")).unwrap();
        relay.wait_for_log(KEPT, 1);
        relay.deliver(1);
    }
}

#[cfg(feature = "pubsub")]
fn google_user(tokens: &HttpStub, refresh_token: &str) -> String {
    let credentials = serde_json::json!({
        "type": "authorized_user", "client_id": "i", "client_secret": "s", "refresh_token": refresh_token,
        "token_uri": format!("http://{}/token", tokens.address),
    });
    credentials.to_string()
}

#[cfg(feature = "pubsub")]
#[posthaste_test_macros::tier(cloud)]
#[tokio::test(flavor = "multi_thread")]
async fn changed_google_credentials_are_used_while_the_old_ones_still_work() {
    let respond = |_: &str| {
        (
            200,
            r#"{"access_token":"s3cret","token_type":"Bearer","expires_in":3600,"messageIds":["1"]}"#
                .to_owned(),
        )
    };
    let (fixture, stub) = (Fixture::new(), HttpStub::start(respond).await);
    let write = |token: &str| fixture.file("google", google_user(&stub, token));
    write("s3cret-1");
    let url = format!("pubsub://p/orders?authenticate=true&endpoint={}", stub.address);
    let mut relay = Relay::start_with(&fixture, &["--to", &url], |command| {
        command.env("GOOGLE_APPLICATION_CREDENTIALS", "google");
    });
    relay.deliver(1);
    fixture.file("google", "{\"type\": \"s3cr");
    relay.wait_for_reload(1);
    relay.deliver(1);
    write("s3cret-2");
    relay.wait_for_reload(2);
    relay.deliver(1);
    assert!(stub.requests().concat().contains("s3cret-2"));
}

#[needs(own_rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn a_rabbitmq_password_in_a_url_file_is_rotated() {
    let (fixture, node) = (Fixture::new(), Node::start("").await);
    let url = format!("{}?exchange=amq.topic", node.url());
    fixture.file("url", &url);
    let mut relay = Relay::start(&fixture, &["--to-file=url", "--set=mandatory=false"]);
    relay.deliver(10);
    // One call, because each starts an Erlang VM.
    let rotate = r#"ok = rabbit_auth_backend_internal:change_password(<<"guest">>, <<"s3cret">>, <<"test">>),
        rabbit_networking:close_all_connections("rotated")."#;
    node.ctl(&["eval", rotate]).await;
    until("a refused login", || relay.log().contains("login refused"));
    relay.enqueue(50);
    fixture.file("url", url.replace(":guest@", ":s3cret@"));
    relay.deliver(1);
    relay.stop();
}
