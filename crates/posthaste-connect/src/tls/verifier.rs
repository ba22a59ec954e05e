//! Verifies servers with webpki, and with [`legacy`] where a private CA's certificates are outside webpki's profile.

use std::sync::{Arc, OnceLock};

use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::{TlsOptions, Verification, files, legacy};
use crate::invalid;

#[derive(Debug)]
pub(super) struct Verifier {
    /// `None` accepts any certificate. Handshake signatures are checked even then: channel binding depends on it.
    webpki: Option<Arc<WebPkiServerVerifier>>,
    /// The roots from a CA file. The system's roots never vouch for a legacy certificate.
    private_roots: Vec<CertificateDer<'static>>,
    checks_name: bool,
    checks_revocation: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(
        options: &TlsOptions,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, posthaste::Error> {
        let mut verifier = Self {
            webpki: None,
            private_roots: Vec::new(),
            checks_name: options.verification == Verification::Full,
            checks_revocation: options.crl_file.is_some(),
            algorithms: provider.signature_verification_algorithms,
        };
        if options.verification == Verification::None {
            if verifier.checks_revocation {
                return Err(invalid("a revocation list needs a TLS mode that verifies the server"));
            }
            return Ok(verifier);
        }
        let store = if options.ca_file.is_some() {
            verifier.private_roots = options.roots()?;
            root_store(&verifier.private_roots)
        } else {
            system_store()?
        };
        let mut builder = WebPkiServerVerifier::builder_with_provider(store, provider.clone());
        if let Some(path) = &options.crl_file {
            builder =
                builder.with_crls(files::objects("revocation list", path)?).enforce_revocation_expiration();
        }
        verifier.webpki =
            Some(builder.build().map_err(|error| invalid(format!("TLS cannot be set up: {error}")))?);
        Ok(verifier)
    }
}

fn root_store(roots: &[CertificateDer<'static>]) -> Arc<RootCertStore> {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(roots.iter().cloned());
    Arc::new(store)
}

/// The system's root certificates, parsed once. A process can have a destination for each tenant, and all share them.
fn system_store() -> Result<Arc<RootCertStore>, posthaste::Error> {
    static STORE: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    if let Some(store) = STORE.get() {
        return Ok(store.clone());
    }
    let roots = files::roots(None)?;
    Ok(STORE.get_or_init(|| root_store(&roots)).clone())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        let Some(webpki) = &self.webpki else { return Ok(ServerCertVerified::assertion()) };
        let roots = &self.private_roots;
        let wrong_name = match webpki.verify_server_cert(leaf, intermediates, name, ocsp, now) {
            // The name is checked last, so the chain is valid.
            Err(Error::InvalidCertificate(error @ (NotValidForName | NotValidForNameContext { .. }))) => {
                error
            }
            Err(_) if !self.checks_revocation && legacy::is_legacy(leaf) => {
                legacy::verify_chain(leaf, intermediates, roots, now, self.algorithms.all)?;
                NotValidForName
            }
            result => return result,
        };
        let has_legacy_name = || {
            !roots.is_empty()
                && roots.iter().chain(intermediates).all(legacy::is_unconstrained)
                && legacy::has_name(leaf, name)
        };
        if !self.checks_name || has_legacy_name() {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(wrong_name.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(cert).is_ok() {
            return crypto::verify_tls12_signature(message, cert, signed, &self.algorithms);
        }
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let (_, algorithms) = scheme.ok_or(CertificateError::BadSignature)?;
        legacy::verify_signature(cert, algorithms, message, signed.signature())?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(cert).is_ok() {
            return crypto::verify_tls13_signature(message, cert, signed, &self.algorithms);
        }
        crypto::verify_tls13_signature_with_raw_key(
            message,
            &legacy::public_key(cert)?,
            signed,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
