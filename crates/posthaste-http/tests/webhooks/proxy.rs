//! Requests through a proxy, to a name that only the proxy can resolve.

use posthaste::FailureClass::{Throttled, Unavailable};
use posthaste::Publisher;
use posthaste_http::{HttpOptions, OAuthOptions, Proxy};
use posthaste_test_support::Receiver;
use posthaste_testkit::broker::{ForwardProxy, HttpStub, assert_fails};
use posthaste_testkit::{record, reserve_port};

use crate::tls::{acceptor, listen, options, serve};
use crate::{publisher, with_headers};

const HOST: &str = "receiver.invalid";
const FILES: [&str; 2] = ["ca_file", "cert_file"];

fn through(url: &str) -> Proxy {
    url.parse().unwrap()
}

#[tokio::test]
async fn plain_http_is_forwarded_and_a_message_cannot_replace_the_credentials() {
    let (receiver, proxy) = (Receiver::new(), ForwardProxy::start().await);
    let url = receiver.url("/hook").replace("127.0.0.1", HOST);
    let publisher = publisher(HttpOptions::new(format!("{url}?a=b")).proxy(through(&proxy.url())));
    publisher.probe().await.unwrap();
    publisher.publish(with_headers(&[("Proxy-Authorization", "Basic b3du")]).into()).await.unwrap();
    assert_eq!(proxy.requests(), [format!("OPTIONS {url}"), format!("POST {url}?a=b")]);
    assert_eq!((receiver.received(), &*receiver.requests()[0].uri), (1, "/hook?a=b"));
}

#[tokio::test]
async fn https_is_tunnelled_and_verified() {
    let (receiver, proxy, directory) =
        (Receiver::new(), ForwardProxy::start().await, tempfile::tempdir().unwrap());
    let url = serve(receiver.address, directory.path(), HOST).await.replace("127.0.0.1", HOST);
    let to = |url: &str| publisher(options(url, directory.path(), &FILES).proxy(through(&proxy.url())));
    to(&url).probe().await.unwrap();
    to(&url).publish(record("r").into()).await.unwrap();
    assert_eq!(proxy.requests(), vec![url.replace("https://", "CONNECT "); 2]);
    assert!(!receiver.requests()[0].headers.contains_key("proxy-authorization"));
    let impostor = to(&url.replace(HOST, "other.invalid"));
    assert_fails(&impostor, record("r"), Unavailable, "TLS failed").await;
    assert!(impostor.probe().await.unwrap_err().reason().starts_with("TLS failed"));
}

#[tokio::test]
async fn the_proxy_itself_can_use_tls() {
    let (receiver, proxy, directory) =
        (Receiver::new(), ForwardProxy::start().await, tempfile::tempdir().unwrap());
    let acceptor = acceptor(directory.path(), "127.0.0.1");
    let secure_proxy = listen(acceptor.clone(), proxy.address).await;
    let secure_receiver = listen(acceptor, receiver.address).await;
    let proxy_url = proxy
        .url()
        .replace("http:", "https:")
        .replace(&proxy.address.to_string(), &secure_proxy["https://".len()..]);
    for url in [receiver.url("/"), secure_receiver] {
        let publisher = publisher(options(&url, directory.path(), &FILES).proxy(through(&proxy_url)));
        publisher.probe().await.unwrap();
        publisher.publish(record("r").into()).await.unwrap();
    }
    assert_eq!((receiver.received(), proxy.requests().len()), (2, 4));
}

#[tokio::test]
async fn token_requests_use_the_proxy_and_the_tls_settings() {
    let (receiver, proxy, directory) =
        (Receiver::new(), ForwardProxy::start().await, tempfile::tempdir().unwrap());
    let issuer = HttpStub::start(|_| (200, r#"{"access_token":"t"}"#.into())).await;
    let token_url =
        serve(issuer.address, directory.path(), "login.invalid").await.replace("127.0.0.1", "login.invalid");
    let options = options(&receiver.url("/"), directory.path(), &FILES).proxy(through(&proxy.url()));
    publisher(options.oauth(OAuthOptions::new(&token_url, "a", "b")))
        .publish(record("r").into())
        .await
        .unwrap();
    assert_eq!(proxy.requests()[0], token_url.replace("https://", "CONNECT "));
    assert_eq!(receiver.requests()[0].headers["authorization"], "Bearer t");
}

#[tokio::test]
async fn a_failing_proxy_is_an_outage_that_names_it() {
    let (proxy, directory) = (ForwardProxy::start().await, tempfile::tempdir().unwrap());
    // Writes the TLS files.
    drop(acceptor(directory.path(), HOST));
    let (working, anonymous) = (proxy.url(), proxy.address.to_string());
    let down = format!("http://relay:s3cret@127.0.0.1:{}", reserve_port());
    for (scheme, proxy_url, status, class, cause) in [
        ("http", &down, None, Unavailable, "connection refused"),
        ("https", &down, None, Unavailable, "connection refused"),
        ("http", &anonymous, None, Unavailable, "HTTP 407"),
        ("https", &anonymous, None, Unavailable, "CONNECT was refused: HTTP 407"),
        ("https", &working, Some(403), Unavailable, "CONNECT was refused"),
        ("https", &working, Some(502), Unavailable, "CONNECT was refused"),
        ("http", &working, Some(502), Throttled { retry_after: None }, "HTTP 502"),
        ("http", &working, Some(504), Throttled { retry_after: None }, "HTTP 504"),
    ] {
        proxy.refuse(status);
        let files: &[&str] = if scheme == "https" { &FILES } else { &[] };
        let options = options(&format!("{scheme}://{HOST}:1/"), directory.path(), files);
        let publisher = publisher(options.proxy(through(proxy_url)));
        let error = assert_fails(&publisher, record("r"), class, cause).await;
        assert!(class != Unavailable || error.scope().is_none(), "{error:?}");
        let name = format!("(through proxy {})", proxy_url.rsplit('@').next().unwrap());
        for error in [error, publisher.probe().await.unwrap_err()] {
            assert!(error.reason().contains(cause) && error.reason().ends_with(&name), "{error:?}");
            assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
        }
    }
}
