//! Credentials, permissions and TLS.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use nkeys::KeyPair;
use posthaste::FailureClass::{Failed, Unavailable};
use posthaste::Publisher;
use posthaste_testkit::broker::{
    Broker, assert_fails, assert_recovers, create_certificates, eventually, with_event_type,
};
use posthaste_testkit::record;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::server::{Server, publisher};

#[tokio::test]
async fn passwords_tokens_and_nkeys_are_accepted() {
    let (server, key) = (Server::start().await, KeyPair::new_user());
    let connect = |login: &str, query: &str| {
        publisher(&format!("nats://{login}{}?subject=events&{query}", server.address()))
    };
    let nkey = format!("users: [{{ nkey: {} }}]", key.public_key());
    for (authorization, login, query) in [
        ("user: relay, password: \"p@ss\"", "relay:p%40ss@", String::new()),
        ("token: s3cret", "s3cret@", String::new()),
        ("token: s3cret", "", format!("token_file={}", server.file("token", "s3cret\n"))),
        (&nkey, "", format!("nkey={}", key.seed().unwrap())),
    ] {
        server.configure(&format!("authorization {{ timeout: 100, {authorization} }}")).await;
        assert_recovers(&connect(login, &query), record("r")).await;
        let refused = connect("hunter2@", "");
        let error = assert_fails(&refused, record("r"), Unavailable, "authorization violation").await;
        assert!(!format!("{error:?} {refused:?}").contains("hunter2"));
    }
}

fn jwt(issuer: &KeyPair, subject: &KeyPair, mut nats: Value) -> String {
    nats["version"] = 2.into();
    let claims = json!({ "iss": issuer.public_key(), "sub": subject.public_key(), "iat": 1, "nats": nats });
    let text = [json!({ "typ": "JWT", "alg": "ed25519-nkey" }), claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    format!("{text}.{}", BASE64.encode(issuer.sign(text.as_bytes()).unwrap()))
}

#[tokio::test]
async fn a_renewed_credentials_file_is_used() {
    let (operator, system, account) =
        (KeyPair::new_operator(), KeyPair::new_account(), KeyPair::new_account());
    let limits =
        json!({ "subs": -1, "conn": -1, "data": -1, "payload": -1, "imports": -1, "disk_storage": -1 });
    let config = format!(
        "authorization {{ timeout: 100 }}\noperator: {0}\nresolver: MEMORY\nsystem_account: {1}\n\
         resolver_preload {{ {1}: {2:?}, {3}: {4:?} }}",
        jwt(&operator, &operator, json!({ "type": "operator" })),
        system.public_key(),
        jwt(&operator, &system, json!({ "type": "account" })),
        account.public_key(),
        jwt(&operator, &account, json!({ "type": "account", "limits": limits })),
    );
    let server = Server::start().await;
    server.process.kill();
    std::fs::remove_dir_all(server.process.directory().join("data")).unwrap();
    server.configure(&config).await;
    let issue = |account: &KeyPair| {
        let user = KeyPair::new_user();
        let token = jwt(account, &user, json!({ "type": "user", "subs": -1, "data": -1, "payload": -1 }));
        let blocks = [("NATS USER JWT", token), ("USER NKEY SEED", user.seed().unwrap())]
            .map(|(label, text)| format!("-----BEGIN {label}-----\n{text}\n------END {label}------"));
        server.file("relay.creds", &blocks.join("\n\n"))
    };
    let path = issue(&KeyPair::new_account());
    let publisher = publisher(&server.url(&format!("subject={{event_type}}&credentials_file={path}")));
    assert_fails(&publisher, record("r"), Unavailable, "authorization violation").await;
    issue(&account);
    eventually(|| publisher.connected()).await;
}

#[tokio::test]
async fn missing_permissions_are_reported() {
    let server = Server::start().await;
    let user =
        r#"{ user: u, password: p, permissions { publish: "events.allowed", subscribe: "replies.>" } }"#;
    server.configure(&format!("authorization {{ timeout: 100, users: [{user}] }}")).await;
    let url = server.url("user=u&password=p&subject=events.{event_type}");
    let restricted = publisher(&format!("{url}&inbox_prefix=replies"));
    restricted.connected().await.unwrap();
    let (_, allowed) = tokio::join!(
        assert_fails(&restricted, with_event_type("forbidden"), Failed, "no permission to publish"),
        restricted.publish(with_event_type("allowed").into()),
    );
    allowed.unwrap();
    let without_prefix = publisher(&url);
    for _ in 0..2 {
        assert_fails(&without_prefix, with_event_type("allowed"), Unavailable, "inbox_prefix").await;
    }
}

#[tokio::test]
async fn tls_verifies_both_sides() {
    let server = Server::start().await;
    create_certificates(server.process.directory());
    let directory = server.process.directory().display();
    let anonymous = format!("tls://{}?subject=events&ca_file={directory}/ca.crt", server.address());
    let url = format!("{anonymous}&cert_file={directory}/client.crt&key_file={directory}/client.key");
    assert_fails(&publisher(&url), record("to a server without TLS"), Unavailable, "cannot connect").await;

    server.configure("tls { cert_file: server.crt, key_file: server.key, ca_file: ca.crt, verify: true, timeout: 100 }").await;
    let other_name = url.replace("127.0.0.1", "localhost");
    for url in [
        url.clone(),
        url.replace("tls://", "nats://"),
        format!("{other_name}&server_name_indication=127.0.0.1"),
        format!("{other_name}&verify=verify_none"),
    ] {
        publisher(&url).publish(record("r").into()).await.unwrap();
    }
    for url in [
        url.replace("/ca.crt", "/other-ca.crt"),
        other_name,
        format!("{url}&server_name_indication=other.test"),
        server.url("subject=events"),
        anonymous,
    ] {
        assert_fails(&publisher(&url), record("r"), Unavailable, "cannot connect").await;
    }
}

/// nats-server 2.9 has no `handshake_first`, so a proxy terminates TLS.
#[tokio::test]
async fn tls_first_begins_with_the_handshake() {
    let server = Server::start().await;
    let (directory, upstream) = (server.process.directory(), server.address());
    create_certificates(directory);
    posthaste_connect::install_default_provider();
    let provider = CryptoProvider::get_default().unwrap();
    let config = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![CertificateDer::from_pem_file(directory.join("server.crt")).unwrap()],
            PrivateKeyDer::from_pem_file(directory.join("server.key")).unwrap(),
        );
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!(
        "nats://{}?subject=events&ca_file={}/ca.crt",
        listener.local_addr().unwrap(),
        directory.display()
    );
    tokio::spawn(async move {
        loop {
            let client = acceptor.accept(listener.accept().await.unwrap().0);
            let server = TcpStream::connect(upstream.clone());
            tokio::spawn(async {
                tokio::io::copy_bidirectional(&mut client.await?, &mut server.await?).await
            });
        }
    });
    assert_fails(&publisher(&format!("{url}&connect_timeout=50ms")), record("r"), Unavailable, "tls_first")
        .await;
    let url = format!("{url}&tls_first=true");
    publisher(&url).publish(record("r").into()).await.unwrap();
    assert_fails(
        &publisher(&url.replace("/ca.crt", "/other-ca.crt")),
        record("r"),
        Unavailable,
        "certificate",
    )
    .await;
}
