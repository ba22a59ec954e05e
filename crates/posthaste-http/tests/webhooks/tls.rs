//! HTTPS with a private CA and a client certificate.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use posthaste::{FailureClass, Publisher};
use posthaste_http::{HttpOptions, Parameters};
use posthaste_test_support::Receiver;
use posthaste_testkit::record;
use rcgen::{CertifiedKey, KeyPair};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::{DEADLINE, publish, publisher};

/// Writes a self-signed certificate and its key to one file.
fn identity(path: &Path, host: &str) -> CertifiedKey<KeyPair> {
    let identity = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
    std::fs::write(path, identity.cert.pem() + &identity.signing_key.serialize_pem()).unwrap();
    identity
}

/// Terminates mutual TLS in front of a server, and returns the URL.
pub(crate) async fn serve(upstream: SocketAddr, directory: &Path, host: &str) -> String {
    listen(acceptor(directory, host), upstream).await
}

pub(crate) fn acceptor(directory: &Path, host: &str) -> TlsAcceptor {
    posthaste_connect::install_default_provider();
    let provider = CryptoProvider::get_default().unwrap();
    let server = identity(&directory.join("ca_file"), host);
    let mut roots = RootCertStore::empty();
    roots.add(identity(&directory.join("cert_file"), "client").cert.der().clone()).unwrap();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let config = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(
            vec![server.cert.der().clone()],
            server.signing_key.serialize_der().try_into().unwrap(),
        );
    Arc::new(config.unwrap()).into()
}

pub(crate) async fn listen(acceptor: TlsAcceptor, upstream: SocketAddr) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = acceptor.accept(stream);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(upstream).await?)
                    .await
            });
        }
    });
    url
}

pub(crate) fn options(url: &str, directory: &Path, files: &[&str]) -> HttpOptions {
    let mut settings = Parameters::default();
    files.iter().for_each(|file| settings.push(file, directory.join(file).to_str().unwrap()));
    HttpOptions::from_settings(url, settings).unwrap()
}

#[tokio::test]
async fn a_certificate_problem_is_an_outage() {
    let (receiver, directory) = (Receiver::new(), tempfile::tempdir().unwrap());
    for (host, files) in
        [("127.0.0.1", &["cert_file"][..]), ("127.0.0.1", &["ca_file"]), ("other", &["ca_file", "cert_file"])]
    {
        let url = serve(receiver.address, directory.path(), host).await;
        let error = publish(options(&url, directory.path(), files), record("lost")).await.unwrap_err();
        assert_eq!(error.class(), FailureClass::Unavailable, "{files:?}: {error}");
    }
    assert!(receiver.requests().is_empty());
}

#[tokio::test]
async fn a_replaced_certificate_is_used_without_a_restart() {
    let (receiver, directory) = (Receiver::new(), tempfile::tempdir().unwrap());
    let url = serve(receiver.address, directory.path(), "127.0.0.1").await;
    let ca_file = directory.path().join("ca_file");
    let trusted = std::fs::read(&ca_file).unwrap();
    identity(&ca_file, "outdated");
    let publisher = publisher(options(&url, directory.path(), &["ca_file", "cert_file"]));
    for result in [publisher.connected().await, publisher.publish(record("lost").into()).await] {
        let error = result.unwrap_err();
        assert!(error.reason().starts_with("TLS failed: invalid peer certificate"), "{error:?}");
    }
    std::fs::write(ca_file, trusted).unwrap();
    publisher.connected().await.unwrap();
    let retries = async {
        while publisher.publish(record("sent").into()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(DEADLINE, retries).await.unwrap();
    assert_eq!(receiver.requests()[0].body, "sent");
}
