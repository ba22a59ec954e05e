use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Extension;
use axum::extract::{ConnectInfo, Request};
use axum::middleware::map_request;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use posthaste::{ErrorKind, MemoryStore, Message, State};
use posthaste_ui::{Dashboard, Outboxes, User};

use crate::support::{count, dashboard, failing, get, post, send, store_with};

const DISCARD: &str = "/actions/discard?state=dead&confirmed=1";

#[tokio::test(start_paused = true)]
async fn a_router_needs_a_kind_of_authentication() {
    for builder in [Dashboard::new(Arc::new(MemoryStore::new(1))), Dashboard::many(Outboxes::new())] {
        let error = builder.router().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.to_string().contains("basic_auth, external_auth or loopback_only"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_peer_does_not_count_as_local() {
    let without_peer = map_request(async |mut request: Request| {
        request.extensions_mut().remove::<ConnectInfo<SocketAddr>>();
        request
    });
    let router = dashboard(&MemoryStore::new(1)).router().unwrap().layer(without_peer);
    get(&router, "/").await.assert(403, &["into_make_service_with_connect_info"]);
    get(&router, "/healthz").await.assert(200, &[]);
}

#[tokio::test(start_paused = true)]
async fn without_authentication_only_loopback_is_served() {
    let router = dashboard(&MemoryStore::new(1)).router().unwrap();
    for host in ["localhost", "LOCALHOST.:80", "127.0.0.1:1", "[::1]:9187"] {
        send(&router, "GET", "/", &[("host", host)]).await.assert(200, &["Overview"]);
    }
    for host in ["", "other.test", "localhost.other.test", "127.0.0.1.other.test", "a@localhost", "192.0.2.1"]
    {
        send(&router, "GET", "/", &[("host", host)]).await.assert(403, &["Host"]);
    }
    send(&router, "GET", "/", &[("x-forwarded-for", "192.0.2.1")]).await.assert(403, &["authentication"]);
    let remote = router.layer(Extension(ConnectInfo(SocketAddr::from(([192, 0, 2, 1], 1)))));
    get(&remote, "/").await.assert(403, &["authentication"]);
}

#[tokio::test(start_paused = true)]
async fn basic_authentication_covers_every_route() {
    let builder = dashboard(&MemoryStore::new(1)).basic_auth("ops", "pä:ss").allow_host("Outbox.test:443");
    assert!(!format!("{builder:?}").contains("pä:ss"));
    let router = builder.router().unwrap();
    for path in ["/", "/messages", "/assets/app.js", "/missing", DISCARD] {
        assert!(get(&router, path).await.assert(401, &[]).headers.contains_key("www-authenticate"));
        post(&router, path).await.assert(401, &[]);
    }
    for (credentials, host, status) in [
        ("ops:pä:ss", "outbox.test", 200),
        ("ops:pä:ss", "192.0.2.1:9187", 200),
        ("ops:pä:ss", "other.test", 403),
        ("ops:pä", "outbox.test", 401),
        ("root:pä:ss", "outbox.test", 401),
    ] {
        let value = format!("Basic {}", STANDARD.encode(credentials));
        send(&router, "GET", "/", &[("host", host), ("authorization", &value)]).await.assert(status, &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_changing_password_applies_at_once_and_a_blank_one_admits_nobody() {
    let current = Arc::new(Mutex::new("old"));
    let source = current.clone();
    let builder =
        dashboard(&MemoryStore::new(1)).basic_auth_with("ops", move || (*source.lock().unwrap()).to_owned());
    let router = builder.router().unwrap();
    for (password, sent, status) in
        [("old", "old", 200), ("new", "old", 401), ("new", "new", 200), ("", "", 401)]
    {
        *current.lock().unwrap() = password;
        let value = format!("Basic {}", STANDARD.encode(format!("ops:{sent}")));
        send(&router, "GET", "/", &[("authorization", &value)]).await.assert(status, &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_settings_are_refused() {
    let new = || dashboard(&MemoryStore::new(1));
    for builder in [
        new().allow_host("outbox.test"),
        new().basic_auth("ops", ""),
        new().basic_auth("a:b", "password"),
        new().external_auth().allow_host("*"),
        new().external_auth().allow_host("https://outbox.test/"),
        new().refresh_interval(Duration::ZERO),
    ] {
        assert_eq!(builder.router().unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_same_origin_post_changes_anything() {
    let store = store_with([failing("refused")]).await;
    let router = dashboard(&store).external_auth().router().unwrap().layer(Extension(User::new("oncall")));
    for header in [
        ("accept", "*/*"),
        ("origin", "null"),
        ("origin", "http://localhost:1"),
        ("origin", "http://other.test:9187"),
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
    ] {
        send(&router, "POST", DISCARD, &[header]).await.assert(403, &["CSRF"]);
    }
    get(&router, DISCARD).await.assert(200, &["Discard 1 message?"]);
    assert_eq!(count(&store, State::Dead), 1);
    send(&router, "POST", DISCARD, &[("origin", "http://localhost:9187")]).await.assert(303, &[]);
    assert_eq!(count(&store, State::Dead), 0);
    get(&router, "/activity").await.assert(200, &["1 message discarded", "oncall"]);
}

#[tokio::test(start_paused = true)]
async fn every_response_has_a_strict_content_security_policy() {
    let router = dashboard(&MemoryStore::new(1)).router().unwrap();
    for (method, path) in [("GET", "/"), ("GET", "/missing"), ("GET", "/assets/icon.svg"), ("POST", "/")] {
        let headers = send(&router, method, path, &[]).await.headers;
        let policy = headers["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        assert_eq!(headers["cache-control"], "no-store");
    }
}

#[tokio::test(start_paused = true)]
async fn read_only_mode_offers_and_accepts_no_action() {
    let message = failing("refused").aggregate("order", 7);
    let page = format!("/messages/{}", message.id());
    let store = store_with([message]).await;
    let router = dashboard(&store).read_only(true).router().unwrap();
    for path in ["/", "/dead", "/relays", "/messages?state=dead", "/timeline?aggregate=order/7", &page] {
        assert!(!get(&router, path).await.assert(200, &["Read-only"]).body.contains("actions/"), "{path}");
    }
    for path in [DISCARD, "/actions/pause?destination=default"] {
        post(&router, path).await.assert(403, &["read-only"]);
    }
    assert_eq!(count(&store, State::Dead), 1);
}

#[tokio::test(start_paused = true)]
async fn hidden_payloads_and_header_values_are_not_sent() {
    let message = Message::new("paid").text("secret card").header("token", "secret token");
    let page = format!("/messages/{}", message.id());
    let store = store_with([message]).await;
    get(&dashboard(&store).router().unwrap(), &page).await.assert(200, &["secret card", "secret token"]);
    let router = dashboard(&store).hide_payloads(true).router().unwrap();
    assert!(!get(&router, &page).await.assert(200, &["Payload hidden", "token"]).body.contains("secret"));
}
