//! SASL and TLS.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use posthaste::Publisher;
use posthaste_connect::ReloadingPublisher;
use posthaste_kafka::{KafkaOptions, KafkaPublisher};
use posthaste_testkit::broker::{Broker, LONG_TIMEOUT, create_certificates, eventually};
use posthaste_testkit::record;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::server::{Server, publisher};

#[tokio::test]
async fn sasl_plain_logs_in() {
    let server = Server::start().await;
    server.broker.require_sasl_plain("relay", "p@ss");
    for url in [
        format!("kafka://relay:p%40ss@{}?topic=events", server.address()),
        server.url("topic=events&security.protocol=SASL_PLAINTEXT&sasl.mechanisms=PLAIN&sasl.username=relay&sasl.password=p%40ss"),
    ] {
        publisher(&url).publish(record("r").into()).await.unwrap();
    }
    for (mechanism, text) in [("plain", "SASL authentication"), ("scram-sha-512", "SCRAM-SHA-512")] {
        let refused = publisher(
            &server.url(&format!("topic=events&user=relay&password=hunter2&sasl_mechanism={mechanism}")),
        );
        let report = format!("{:?} {refused:?}", refused.connected().await.unwrap_err());
        assert!(report.contains(text) && !report.contains("hunter2"), "{report}");
    }
}

/// Terminates TLS for the broker, which has none, and requires a client certificate.
async fn tls_proxy(directory: &Path, broker: String) -> SocketAddr {
    posthaste_connect::install_default_provider();
    let provider = CryptoProvider::get_default().unwrap();
    let certificate = |name| CertificateDer::from_pem_file(directory.join(name)).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca.crt")).unwrap();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let config = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(
            vec![certificate("server.crt")],
            PrivateKeyDer::from_pem_file(directory.join("server.key")).unwrap(),
        );
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let client = acceptor.accept(listener.accept().await.unwrap().0);
            let broker = TcpStream::connect(broker.clone());
            tokio::spawn(async {
                tokio::io::copy_bidirectional(&mut client.await?, &mut broker.await?).await
            });
        }
    });
    address
}

#[tokio::test]
async fn tls_verifies_both_sides() {
    let (server, files) = (Server::start().await, tempfile::tempdir().unwrap());
    create_certificates(files.path());
    let (proxy, directory) = (tls_proxy(files.path(), server.address()).await, files.path().display());
    server.advertise(proxy);
    server.broker.require_sasl_plain("u", "p");
    let url = format!(
        "kafkas://u:p@{proxy}?topic=events&broker.address.family=v4&ca_file={directory}/ca.crt\
         &cert_file={directory}/client.crt&key_file={directory}/client.key"
    );
    let trusted = publisher(&url);
    trusted.connected().await.unwrap();
    trusted.publish(record("r").into()).await.unwrap();
    for url in [url.replace("/ca.crt", "/other-ca.crt"), url.replace("127.0.0.1", "localhost")] {
        let error = publisher(&url).connected().await.unwrap_err();
        assert!(error.reason().contains("certificate verify failed"), "{error}");
    }
}

#[tokio::test]
async fn reloading_follows_the_tls_files_and_ignores_half_written_ones() {
    let (server, files) = (Server::start().await, tempfile::tempdir().unwrap());
    create_certificates(files.path());
    let (proxy, directory) = (tls_proxy(files.path(), server.address()).await, files.path().display());
    server.advertise(proxy);
    let url = format!(
        "kafkas://{proxy}?topic=events&broker.address.family=v4&ssl.ca.location={directory}/other-ca.crt\
         &cert_file={directory}/client.crt&key_file={directory}/client.key"
    );
    let factory =
        move || Ok(KafkaPublisher::new(KafkaOptions::from_url(&url)?.publish_timeout(LONG_TIMEOUT)));
    let reloading = ReloadingPublisher::new(factory).unwrap();
    let error = reloading.probe().await.unwrap_err();
    assert!(error.reason().contains("certificate verify failed"), "{error}");
    std::fs::copy(files.path().join("ca.crt"), files.path().join("other-ca.crt")).unwrap();
    eventually(|| async { Some(reloading.revision()).filter(|it| *it > 0).ok_or("not reloaded") }).await;
    // The new publisher has not created its producer yet.
    std::fs::write(files.path().join("client.key"), "-----BEGIN PRIVATE KEY-----\nMI").unwrap();
    reloading.publish(record("r").into()).await.unwrap();
}
