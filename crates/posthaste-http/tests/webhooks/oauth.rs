//! OAuth 2 client credentials.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::routing::post;
use posthaste::FailureClass::{Failed, Unavailable};
use posthaste::{BatchOutcome, Publisher};
use posthaste_http::{HttpOptions, HttpPublisher, OAuthOptions, Parameters};
use posthaste_test_support::Receiver;
use posthaste_testkit::broker::{HttpStub, SHORT_TIMEOUT, assert_fails, assert_recovers, eventually};
use posthaste_testkit::{record, reserve_port};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::{publish, publisher, with_headers};

/// A token endpoint that issues `t1`, `t2` and so on, each once it has a permit.
struct Issuer {
    url: String,
    requests: Arc<AtomicUsize>,
    permits: Arc<Semaphore>,
}

impl Issuer {
    async fn start(expires_in: u32, permits: usize) -> Self {
        let (requests, permits) = (Arc::new(AtomicUsize::new(0)), Arc::new(Semaphore::new(permits)));
        let (count, gate) = (requests.clone(), permits.clone());
        let handler = move || async move {
            let number = count.fetch_add(1, SeqCst) + 1;
            gate.acquire().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?.forget();
            Ok::<_, StatusCode>(
                json!({ "access_token": format!("t{number}"), "expires_in": expires_in }).to_string(),
            )
        };
        Self { url: serve(post(handler)).await, requests, permits }
    }

    fn requests(&self) -> usize {
        self.requests.load(SeqCst)
    }

    async fn wait_for_request(&self, number: usize) {
        eventually(|| async { (self.requests() >= number).then_some(()).ok_or(number) }).await;
    }
}

async fn serve(handler: axum::routing::MethodRouter) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, handler).into_future());
    url
}

fn options(receiver: &str, token_url: &str) -> HttpOptions {
    HttpOptions::new(receiver).oauth(OAuthOptions::new(token_url, "relay", "s3cret"))
}

/// A receiver that accepts the tokens from the returned number on.
async fn guarded_receiver() -> (HttpStub, String, Arc<AtomicUsize>) {
    let oldest = Arc::new(AtomicUsize::new(1));
    let accepted = oldest.clone();
    let stub = HttpStub::start(move |request| {
        let token = request.lines().find_map(|line| line.strip_prefix("authorization: Bearer t"));
        (
            if token.unwrap().parse::<usize>().unwrap() >= accepted.load(SeqCst) { 200 } else { 401 },
            String::new(),
        )
    })
    .await;
    let url = format!("http://{}/", stub.address);
    (stub, url, oldest)
}

/// Publishes concurrently, and returns the number of successes.
async fn publish_many(publisher: &HttpPublisher, count: usize) -> usize {
    let tasks = std::iter::repeat_n(publisher.clone(), count)
        .map(|it| async move { it.publish(record("r").into()).await });
    tasks.collect::<JoinSet<_>>().join_all().await.iter().flatten().count()
}

fn settings(pairs: &str) -> Parameters {
    let mut settings = Parameters::default();
    pairs
        .split(';')
        .filter_map(|pair| pair.split_once('='))
        .for_each(|(name, value)| settings.push(name, value));
    settings
}

#[tokio::test]
async fn the_token_request_is_form_encoded() {
    let form = "grant_type=client_credentials&scope=a+b%3Ac&audience=https%3A%2F%2Fshop&resource=%C3%A9%26";
    for (method, authorization, rest) in [
        // `my+id%3A1:s%2B%25~`
        ("", Some("Basic bXkraWQlM0ExOnMlMkIlMjV+"), ""),
        ("body", None, "&client_id=my+id%3A1&client_secret=s%2B%25~"),
    ] {
        let token = json!({ "access_token": "a.b/c=", "token_type": "bEARER", "expires_in": "60" });
        let (receiver, stub) =
            (Receiver::new(), HttpStub::start(move |_| (200, format!("\u{feff}{token}"))).await);
        let settings = settings(&format!(
            "oauth_token_url=http://{}/token?p=1;oauth_client_id=my id:1;oauth_client_secret=s+%~;oauth_scope=a, b:c;\
             oauth_audience=https://shop;oauth_params.resource=é&;oauth_client_auth={method};headers.tenant=acme",
            stub.address
        ));
        let options = HttpOptions::from_settings(&receiver.url("/"), settings).unwrap();
        assert!(!format!("{options:?}").contains("s+%~"));
        publish(options, with_headers(&[("Authorization", "own")])).await.unwrap();
        assert_eq!(receiver.requests()[0].headers["authorization"], "Bearer a.b/c=");
        let [request] = &stub.requests()[..] else { panic!("{:?}", stub.requests()) };
        assert!(request.starts_with("POST /token?p=1 ") && !request.contains("acme"), "{request}");
        assert!(request.contains("content-type: application/x-www-form-urlencoded\r\n"), "{request}");
        assert_eq!(request.split_once("\r\n\r\n").unwrap().1, format!("{form}{rest}"));
        assert_eq!(request.lines().find_map(|line| line.strip_prefix("authorization: ")), authorization);
    }
}

#[tokio::test]
async fn concurrent_requests_share_one_token_and_one_renewal_per_revocation() {
    let (issuer, (_receiver, url, oldest)) = (Issuer::start(3600, 9).await, guarded_receiver().await);
    let publisher = publisher(options(&url, &issuer.url));
    for number in 1..=4 {
        oldest.store(number, SeqCst);
        assert_eq!((publish_many(&publisher, 40).await, issuer.requests()), (40, number));
    }
}

#[tokio::test]
async fn a_repeated_batch_has_the_same_body_and_signature() {
    let (issuer, (receiver, url, oldest)) = (Issuer::start(3600, 9).await, guarded_receiver().await);
    oldest.store(2, SeqCst);
    let publisher =
        publisher(options(&url, &issuer.url).batch_size(9).secret(format!("whsec_{}", "A".repeat(32))));
    let outcome = publisher.publish_batch(&[record("a").into(), record("b").into()]).await;
    assert!(matches!(outcome, BatchOutcome::Accepted), "{outcome:?}");
    let [refused, repeated] = &receiver.requests()[..] else { panic!("{:?}", receiver.requests()) };
    assert!(refused.contains("webhook-signature: v1,") && refused.ends_with("}]"), "{refused}");
    assert_eq!(refused.replace("Bearer t1", "Bearer t2"), *repeated);
}

#[tokio::test]
async fn a_receiver_that_refuses_every_token_causes_few_token_requests() {
    let (issuer, (receiver, url, oldest)) = (Issuer::start(3600, 999).await, guarded_receiver().await);
    oldest.store(usize::MAX, SeqCst);
    let publisher = publisher(options(&url, &issuer.url));
    for _ in 0..100 {
        assert_fails(&publisher, record("r"), Failed, "HTTP 401").await;
    }
    assert!((2..12).contains(&issuer.requests()), "{}", issuer.requests());
    assert_eq!(receiver.requests().len(), 100 + issuer.requests() - 1);
    oldest.store(issuer.requests() + 1, SeqCst);
    eventually(|| publisher.publish(record("r").into())).await;
}

#[tokio::test]
async fn a_refresh_that_hangs_or_fails_delays_no_publish() {
    let (issuer, receiver) = (Issuer::start(3600, 1).await, Receiver::new());
    let publisher = publisher(options(&receiver.url("/"), &issuer.url));
    publisher.connected().await.unwrap();
    let pass_most_of_the_lifetime = async || {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(3300)).await;
        tokio::time::resume();
    };
    pass_most_of_the_lifetime().await;
    let last_token = || receiver.requests().pop().unwrap().headers["authorization"].clone();
    assert_eq!(publish_many(&publisher, 20).await, 20);
    issuer.wait_for_request(2).await;
    assert_eq!((publish_many(&publisher, 20).await, issuer.requests(), &*last_token()), (20, 2, "Bearer t1"));
    issuer.permits.add_permits(1);
    eventually(|| async {
        publisher.publish(record("r").into()).await.unwrap();
        (last_token() == "Bearer t2").then_some(()).ok_or("the old token")
    })
    .await;
    issuer.permits.close();
    pass_most_of_the_lifetime().await;
    eventually(|| async {
        publisher.publish(record("r").into()).await.unwrap();
        (issuer.requests() > 3).then_some(()).ok_or("no retry")
    })
    .await;
    assert_eq!(last_token(), "Bearer t2");
}

#[tokio::test]
async fn a_dropped_publish_does_not_cancel_the_token_request() {
    let (issuer, receiver) = (Issuer::start(3600, 0).await, Receiver::new());
    let publisher = publisher(options(&receiver.url("/"), &issuer.url));
    tokio::select! {
        result = publisher.publish(record("r").into()) => panic!("{result:?}"),
        () = issuer.wait_for_request(1) => {}
    }
    let error = publisher.timeout_error();
    assert!(error.reason().contains("OAuth token") && error.scope().is_none(), "{error:?}");
    issuer.permits.add_permits(9);
    assert_eq!((publish_many(&publisher, 5).await, issuer.requests()), (5, 1));
    assert!(!publisher.timeout_error().reason().contains("OAuth"));
}

#[tokio::test]
async fn any_failure_of_the_token_endpoint_is_an_outage_that_quotes_nothing() {
    let receiver = Receiver::new();
    let check = async |publisher: HttpPublisher, cause: &str| {
        let error = assert_fails(&publisher, record("r"), Unavailable, cause).await;
        assert!(error.reason().starts_with("cannot get an OAuth token from 127.0.0.1:"), "{error:?}");
        assert!(error.scope().is_none() && !format!("{error:?}").contains("s3cret"), "{error:?}");
        assert_eq!(publisher.probe().await.unwrap_err().reason(), error.reason());
    };
    let to = |url: &str| options(&receiver.url("/"), url);
    for (status, body, cause) in [
        (
            401,
            json!({ "error": "invalid_client", "error_description": "s3cret" }),
            "401 Unauthorized (invalid_client)",
        ),
        (400, json!({ "error": "s3cret" }), "HTTP 400"),
        (429, Value::Null, "HTTP 429"),
        (500, json!({ "access_token": "s3cret" }), "HTTP 500"),
        (200, json!("s3cret"), "not a JSON object"),
        (200, json!({ "access_token": "", "error": "invalid_scope" }), "no access_token (invalid_scope)"),
        (200, json!({ "access_token": "s3cret\r\nhost: a" }), "not a valid header value"),
        (200, json!({ "access_token": "s3cret", "token_type": "DPoP" }), "not Bearer"),
        (200, json!({ "access_token": "s3cret".repeat(20_000) }), "larger than 64 KiB"),
    ] {
        let stub = HttpStub::start(move |_| (status, body.to_string())).await;
        check(publisher(to(&format!("http://{}/s3cret", stub.address))), cause).await;
    }
    check(publisher(to(&format!("http://127.0.0.1:{}/s3cret", reserve_port()))), "connection refused").await;
    let hanging = Issuer::start(3600, 0).await;
    check(HttpPublisher::new(to(&hanging.url).publish_timeout(SHORT_TIMEOUT)).unwrap(), "timed out").await;
    let location = receiver.url("/");
    let redirecting =
        serve(post(|| async move { (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, location)]) })).await;
    check(publisher(to(&redirecting)), "redirects are not followed").await;
    assert_eq!(receiver.received(), 0);
}

#[tokio::test]
async fn a_revoked_token_that_cannot_be_replaced_is_an_outage_until_it_can() {
    let number = Arc::new(AtomicUsize::new(1));
    let next = number.clone();
    let issuer = HttpStub::start(move |_| match next.load(SeqCst) {
        0 => (503, String::new()),
        number => (200, json!({ "access_token": format!("t{number}") }).to_string()),
    })
    .await;
    let (_receiver, url, oldest) = guarded_receiver().await;
    let publisher = publisher(options(&url, &format!("http://{}", issuer.address)));
    publisher.publish(record("r").into()).await.unwrap();
    oldest.store(2, SeqCst);
    number.store(0, SeqCst);
    for _ in 0..200 {
        assert_fails(&publisher, record("r"), Unavailable, "HTTP 503").await;
    }
    assert!(issuer.requests().len() < 20, "{}", issuer.requests().len());
    number.store(2, SeqCst);
    assert_recovers(&publisher, record("r")).await;
}

#[test]
fn incomplete_and_conflicting_settings_are_named() {
    const VALID: &str = "oauth_token_url=http://127.0.0.1/;oauth_client_id=a;oauth_client_secret=s3cret";
    for (credentials, change, cause) in [
        ("", "token=s3cret", "cannot be combined"),
        ("", "headers.Authorization=s3cret", "cannot be combined"),
        ("a:s3cret@", "", "cannot be combined"),
        ("", "oauth_token_url=", "also needs oauth_token_url"),
        ("", "oauth_client_id=", "also needs oauth_client_id"),
        ("", "oauth_client_secret=", "also needs oauth_client_secret"),
        ("", "oauth_token_url=127.0.0.1/s3cret", "invalid oauth_token_url"),
        ("", "oauth_token_url=http://a:s3cret@127.0.0.1", "it has credentials"),
        ("", "oauth_client_auth=jwt", "use one of: basic, body"),
        ("", "oauth_params.grant_type=password", "cannot set \"grant_type\""),
    ] {
        let options = HttpOptions::from_settings(
            &format!("http://{credentials}127.0.0.1"),
            settings(&format!("{VALID};{change}")),
        );
        let error = options.and_then(HttpPublisher::new).unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("s3cret"), "{change}: {error}");
    }
}
