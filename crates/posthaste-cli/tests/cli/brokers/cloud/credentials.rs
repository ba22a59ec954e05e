//! How long cloud credentials are kept, against scripted services and sources.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use posthaste_testkit::broker::HttpStub;
use serde_json::json;

use crate::faults::rotation::Relay;
use crate::support::{Fixture, run, until};

const ACCEPTED: &str =
    r#"{"messageIds":["1"],"Successful":[{"Id":"0","MessageId":"m","MD5OfMessageBody":"x"}],"Failed":[]}"#;

/// A service, and a source that issues `KEY1`, `KEY2` and so on.
struct Cloud {
    fixture: Fixture,
    service: HttpStub,
    source: HttpStub,
    is_source_up: Arc<AtomicBool>,
    url: String,
}

impl Cloud {
    async fn start(kind: &str, respond: impl Fn(&str) -> (u16, String) + Send + Sync + 'static) -> Self {
        let (is_source_up, count) = (Arc::new(AtomicBool::new(true)), AtomicUsize::new(1));
        let is_up = is_source_up.clone();
        let source = HttpStub::start(move |_| {
            let key = format!("KEY{}", count.fetch_add(1, SeqCst));
            let body = json!({
                "AccessKeyId": key, "SecretAccessKey": "s3cret", "Token": "t", "Expiration": "2999-01-01T00:00:00Z",
                "access_token": key, "token_type": "Bearer", "expires_in": 3600,
            });
            if is_up.load(SeqCst) { (200, body.to_string()) } else { (400, String::new()) }
        })
        .await;
        let (fixture, service) = (Fixture::new(), HttpStub::start(respond).await);
        let token_uri = format!("http://{}/token", source.address);
        let user = json!({
            "type": "authorized_user", "client_id": "i", "client_secret": "s", "refresh_token": "r", "token_uri": token_uri,
        });
        fixture.file("google", user.to_string());
        let url = match kind {
            "sqs" => format!("sqs://http://{}/123456789012/q?region=us-east-1", service.address),
            _ => format!("pubsub://p/orders?authenticate=true&endpoint={}", service.address),
        };
        Self { fixture, service, source, is_source_up, url }
    }

    fn prepare(&self, command: &mut Command) {
        command.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_CONFIG_FILE", "config");
        command
            .env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
            .env("GOOGLE_APPLICATION_CREDENTIALS", "google");
        command.env("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("http://{}/role", self.source.address));
    }

    fn relay(&self, timeout: &str) -> Relay<'_> {
        Relay::start_with(&self.fixture, &["--to", &self.url, "--publish-timeout", timeout], |command| {
            self.prepare(command);
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_are_loaded_once_and_outlast_an_outage_of_the_service_and_their_source() {
    for (kind, status) in [("sqs", 500), ("pubsub", 503)] {
        let requests = AtomicUsize::new(0);
        // The pauses between these failures are long enough for the client to be replaced.
        let respond = move |_: &str| match requests.fetch_add(1, SeqCst) {
            1..=6 => (status, String::new()),
            _ => (200, ACCEPTED.to_owned()),
        };
        let cloud = Cloud::start(kind, respond).await;
        let mut relay = cloud.relay("100s");
        relay.deliver(1);
        cloud.is_source_up.store(false, SeqCst);
        relay.deliver(1);
        let requests = cloud.source.requests();
        assert!(matches!(&requests[..], [only] if !only.contains("scope")), "{kind}: {requests:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_are_replaced_if_they_are_refused_or_lack_a_permission() {
    for (kind, status, code) in [
        ("sqs", 403, "ExpiredToken"),
        ("sqs", 403, "InvalidClientTokenId"),
        ("sqs", 403, "AccessDenied"),
        ("pubsub", 401, ""),
        ("pubsub", 403, ""),
    ] {
        let respond = move |request: &str| {
            if request.contains("KEY1") {
                (status, json!({ "__type": code }).to_string())
            } else {
                (200, ACCEPTED.to_owned())
            }
        };
        let cloud = Cloud::start(kind, respond).await;
        cloud.relay("100s").deliver(1);
        assert!(cloud.service.requests()[0].contains("KEY1"), "{kind} {code}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_process_runs_once_even_if_it_outlasts_a_publish() {
    let cloud = Cloud::start("sqs", |_| (200, ACCEPTED.to_owned())).await;
    cloud.fixture.file("key", r#"{"Version":1,"AccessKeyId":"SLOW","SecretAccessKey":"s3cret"}"#);
    let script = "echo run >> runs; while [ -e key ] && [ ! -e go ]; do sleep 0.1; done; cat key";
    cloud.fixture.file(
        "config",
        format!("[default]\ncredential_process = sh {}\n", cloud.fixture.file("script", script)),
    );
    let mut relay = cloud.relay("2s");
    relay.enqueue(1);
    until("the cause", || relay.log().contains("timed out loading the AWS region and credentials"));
    cloud.fixture.file("go", "");
    relay.deliver(1);
    assert_eq!(std::fs::read_to_string(cloud.fixture.path("runs")).unwrap(), "run\n");
    assert!(cloud.service.requests()[0].contains("Credential=SLOW/"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_proxy_variable_matters_only_if_the_service_needs_it() {
    for kind in ["sqs", "pubsub"] {
        let cloud = Cloud::start(kind, |_| (200, ACCEPTED.to_owned())).await;
        cloud.fixture.enqueue_one(&["--event-type=e"]);
        let drain = |variable| {
            let mut command = cloud.fixture.command(&[
                "relay",
                "--drain",
                "--publish-timeout=100s",
                "--set=proxy=env",
                "--to",
                &cloud.url,
            ]);
            cloud.prepare(command.env(variable, "socks5://127.0.0.1:1"));
            run(command, b"")
        };
        drain("HTTP_PROXY").failed_with(2, &["HTTP_PROXY: the scheme socks5"]);
        drain("HTTPS_PROXY").succeeded();
        assert_eq!(cloud.service.requests().len(), 1);
    }
}
