//! TLS, terminated by a proxy in front of the broker.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use lapin::types::FieldTable;
use posthaste_rabbitmq::RabbitPublisher;
use posthaste_testkit::record;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::support::{self, Sandbox, options, outcome, publish, unavailable, with_address};

/// Starts a TLS proxy for `localhost`. Returns its address and the CA certificate file.
async fn proxy(upstream: String, dir: &tempfile::TempDir) -> (SocketAddr, PathBuf) {
    let mut ca_params = CertificateParams::new(Vec::new()).unwrap();
    ca_params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_key = KeyPair::generate().unwrap();
    let ca = ca_params.self_signed(&ca_key).unwrap();
    let file = dir.path().join("ca.pem");
    std::fs::write(&file, ca.pem()).unwrap();
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let certificate = params.signed_by(&key, &Issuer::new(ca_params, ca_key)).unwrap();
    let chain = vec![CertificateDer::from(certificate.der().to_vec())];
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
    #[allow(deprecated, reason = "newer rustls versions recommend a provider that needs CMake to build")]
    let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (acceptor, upstream) = (acceptor.clone(), upstream.clone());
            tokio::spawn(async move {
                let Ok(mut client) = acceptor.accept(client).await else { return };
                let mut server = TcpStream::connect(upstream).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });
    (address, file)
}

#[tokio::test]
async fn the_brokers_certificate_and_name_are_verified() {
    let sandbox = Sandbox::new().await;
    let queue = sandbox.queue("#", FieldTable::default()).await;
    let dir = tempfile::tempdir().unwrap();
    let (address, file) = proxy(support::address(&sandbox.url), &dir).await;
    let secure = |host: &str| {
        let url = with_address(&sandbox.url, format!("{host}:{}", address.port())).replace("amqp:", "amqps:");
        options(&url).exchange(&sandbox.exchange)
    };
    let trusted = RabbitPublisher::start(secure("localhost").ca_file(&file)).unwrap();
    for n in 0..100 {
        assert_eq!(outcome(&publish(&trusted, record(&n.to_string())).await), Ok(()));
    }
    assert_eq!(sandbox.take(&queue).await.len(), 100);
    trusted.close().await;
    let untrusting = RabbitPublisher::start(secure("localhost")).unwrap();
    assert_eq!(outcome(&publish(&untrusting, record("r")).await), unavailable("TLS handshake failed"));
    let other_name = RabbitPublisher::start(secure("127.0.0.1").ca_file(&file)).unwrap();
    assert_eq!(outcome(&publish(&other_name, record("r")).await), unavailable("TLS handshake failed"));
    let plain = with_address(&sandbox.url, format!("localhost:{}", address.port()));
    let plain = RabbitPublisher::start(options(&plain)).unwrap();
    let class = publish(&plain, record("r")).await.unwrap_err().class();
    assert_eq!(class, posthaste::FailureClass::Unavailable);
}
