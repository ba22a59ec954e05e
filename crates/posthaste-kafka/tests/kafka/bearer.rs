//! SASL OAUTHBEARER, against a scripted login and a scripted token endpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use posthaste::FailureClass::Unavailable;
use posthaste::Publisher;
use posthaste_kafka::{KafkaOptions, KafkaPublisher, OAuthBearer, Parameters};
use posthaste_testkit::broker::{
    BearerProxy, Broker, HttpStub, LONG_TIMEOUT, assert_fails, assert_recovers, eventually,
};
use posthaste_testkit::record;

use crate::server::{Server, publisher};

async fn listener(accept: impl Fn(&str) -> bool + Send + Sync + 'static) -> (Server, BearerProxy) {
    let server = Server::start().await;
    server.broker.require_sasl_plain("bearer", "accepted");
    let proxy = BearerProxy::start(server.address(), accept).await;
    server.advertise(proxy.address);
    (server, proxy)
}

fn logging_in(proxy: &BearerProxy, bearer: OAuthBearer) -> KafkaPublisher {
    let options = KafkaOptions::new(&format!("kafka://{}", proxy.address), "events").unwrap();
    KafkaPublisher::new(options.oauth_bearer(bearer).unwrap().publish_timeout(LONG_TIMEOUT))
}

/// Issues `token-1`, `token-2` and so on while `is_up` is set.
async fn issuer(seconds: u32) -> (HttpStub, Arc<AtomicBool>) {
    let (is_up, count) = (Arc::new(AtomicBool::new(true)), AtomicUsize::new(1));
    let shared = is_up.clone();
    let respond = move |_: &str| {
        if !shared.load(SeqCst) {
            return (503, String::new());
        }
        (200, format!(r#"{{"access_token":"token-{}","expires_in":{seconds}}}"#, count.fetch_add(1, SeqCst)))
    };
    (HttpStub::start(respond).await, is_up)
}

fn with_oauth(proxy: &BearerProxy, issuer: &HttpStub, query: &str) -> KafkaPublisher {
    publisher(&format!(
        "kafka://{}?topic=events&oauth_token_url=http://{}/token&oauth_client_id=i&oauth_client_secret=s&{query}",
        proxy.address, issuer.address
    ))
}

async fn until_login(proxy: &BearerProxy, holds: impl Fn(&str) -> bool) {
    eventually(|| async {
        proxy.disconnect();
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        let logins = proxy.logins();
        if logins.iter().any(|login| holds(login)) { Ok(()) } else { Err(logins) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_token_is_sent_with_its_extensions_and_outlasts_its_source() {
    let ((server, proxy), (issuer, is_up)) = (listener(|_| true).await, issuer(3600).await);
    let query = "oauth_scope=kafka&oauth_params.resource=r&sasl_extensions=logicalCluster=lkc-1, identityPoolId=pool-2";
    let publisher = with_oauth(&proxy, &issuer, query);
    publisher.connected().await.unwrap();
    is_up.store(false, SeqCst);
    proxy.disconnect();
    assert_recovers(&publisher, record("r")).await;
    assert_eq!(server.arrived().await.len(), 1);
    let expected = "n,,|auth=Bearer token-1|logicalCluster=lkc-1|identityPoolId=pool-2||";
    assert!(proxy.logins().iter().all(|login| login == expected), "{:?}", proxy.logins());
    assert!(matches!(&issuer.requests()[..], [only] if only.ends_with("&scope=kafka&resource=r")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_producer_gets_new_tokens_and_a_source_that_is_down_is_an_outage() {
    let ((_server, proxy), (issuer, is_up)) = (listener(|_| true).await, issuer(2).await);
    let publisher = with_oauth(&proxy, &issuer, "");
    assert_recovers(&publisher, record("r")).await;
    let before = issuer.requests().len();
    until_login(&proxy, |login| (1..=before).all(|n| !login.contains(&format!("token-{n}|")))).await;
    is_up.store(false, SeqCst);
    eventually(|| async { publisher.probe().await.err().ok_or("the token is still valid") }).await;
    assert_fails(&publisher, record("r"), Unavailable, "cannot get an OAuth token from").await;
    let connections =
        || async { Some(proxy.open_connections()).filter(|open| *open == 0).ok_or("still connected") };
    eventually(connections).await;
    is_up.store(true, SeqCst);
    assert_recovers(&publisher, record("r")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_token_is_replaced() {
    let ((server, proxy), (issuer, _)) = (listener(|token| token != "token-1").await, issuer(3600).await);
    assert_recovers(&with_oauth(&proxy, &issuer, ""), record("r")).await;
    assert_eq!(server.arrived().await.len(), 1);
    assert!(proxy.logins()[0].contains("token-1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_read_again_and_its_token_outlasts_it() {
    let ((_server, proxy), directory) = (listener(|_| true).await, tempfile::tempdir().unwrap());
    let path = directory.path().join("token");
    std::fs::write(&path, "first\n\n").unwrap();
    let publisher = logging_in(&proxy, OAuthBearer::file(&path).unwrap());
    publisher.connected().await.unwrap();
    std::fs::write(&path, "second").unwrap();
    until_login(&proxy, |login| login.contains("Bearer second|")).await;
    std::fs::remove_file(&path).unwrap();
    proxy.disconnect();
    assert_recovers(&publisher, record("r")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_prints_no_token_is_an_outage_without_its_output() {
    let (_server, proxy) = listener(|token| token == "s3cret").await;
    for (command, cause) in [
        ("echo s3cret; exit 3", "token_command failed with exit status: 3"),
        ("echo", "printed nothing"),
        (r#"echo '{"token":"s3cret"}'"#, "without JSON"),
        // A JWT with `exp` in 1970.
        ("echo s3cret.eyJleHAiOjF9.x", "has expired"),
    ] {
        let publisher = logging_in(&proxy, OAuthBearer::command(command).unwrap());
        let error = assert_fails(&publisher, record("r"), Unavailable, cause).await;
        assert!(!format!("{error:?} {publisher:?}").contains("s3cret"), "{error:?}");
    }
    assert_recovers(&logging_in(&proxy, OAuthBearer::command("echo s3cret; echo").unwrap()), record("r"))
        .await;
    let callback = OAuthBearer::callback(|| async { Ok::<_, std::io::Error>("s3cret") });
    assert_recovers(&logging_in(&proxy, callback), record("r")).await;
}

#[test]
fn contradictory_settings_are_named() {
    for (query, text) in [
        ("sasl_mechanism=oauthbearer", "needs a token source"),
        ("sasl.mechanisms=OAUTHBEARER", "needs a token source"),
        ("sasl_extensions=a=b", "needs a token source"),
        ("token=s3cret&sasl_mechanism=plain", "needs sasl_mechanism=OAUTHBEARER"),
        ("token=s3cret&user=u&password=s3cret", "excludes user and password"),
        ("token=s3cret&token_file=Cargo.toml", "only one of"),
        ("token_file=/missing", "/missing"),
        ("token_command=true", "cannot be part of a URL"),
        ("token=s3cret&sasl_extensions=auth=s3cret", "NAME=VALUE"),
        ("token=s3cret&sasl_extensions=s3cret", "NAME=VALUE"),
        ("token=s3cret&proxy=none", "only to oauth_token_url"),
        ("oauth_token_url=http://127.0.0.1:1&oauth_client_id=i", "oauth_client_secret"),
        ("sasl.oauthbearer.method=oidc", "use oauth_token_url"),
    ] {
        let error = KafkaOptions::from_url(&format!("kafka://host?topic=t&{query}")).unwrap_err().to_string();
        assert!(error.contains(text) && !error.contains("s3cret"), "{query}: {error}");
    }
    let settings =
        Parameters::from_iter([("token_command", "true"), ("properties.sasl.oauthbearer.extensions", "a=b")]);
    KafkaOptions::from_settings(
        "kafkas://host?topic=t&security.protocol=SASL_SSL&sasl.mechanism=oauthbearer",
        settings,
    )
    .unwrap();
}
