//! TLS client configuration: rustls with the ring provider, whatever other providers the program enables.

mod files;
mod legacy;
mod verifier;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::{fmt, io};

use posthaste::Error;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{ClientConfig, version};

use self::verifier::Verifier;
use crate::files::{Snapshot, is_recording};
use crate::{Parameters, invalid};

/// How much of the server's certificate is verified.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verification {
    /// Nothing: the connection is encrypted, but the server is not authenticated.
    None,
    /// The chain to a trusted root.
    Chain,
    /// The chain and the host name.
    #[default]
    Full,
}

/// A version of the TLS protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// TLS settings. The default verifies the chain and host name against the system's roots. Files are PEM or DER, and
/// at most 4 MiB each.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsOptions {
    /// How much of the server's certificate is verified.
    pub verification: Verification,
    /// Root certificates to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// Certificate revocation lists.
    pub crl_file: Option<PathBuf>,
    /// The client certificate, followed by its intermediates.
    pub cert_file: Option<PathBuf>,
    /// The client's unencrypted private key, unless it is in `cert_file`.
    pub key_file: Option<PathBuf>,
    /// The name to send and verify in place of the host's. See [`Tls::server_name`].
    pub server_name: Option<String>,
    /// Whether to omit the server name indication.
    pub disable_sni: bool,
    /// The only protocol version to offer. Default: both.
    pub only_version: Option<TlsVersion>,
    /// The application protocols to offer.
    pub alpn: Vec<Vec<u8>>,
}

impl TlsOptions {
    /// Takes a destination's `ca_file`, `cert_file` and `key_file`. Returns `None` if it does not use TLS.
    ///
    /// # Errors
    /// One of them is given although `uses_tls` is false.
    pub fn take_from(parameters: &mut Parameters, uses_tls: bool) -> Result<Option<Self>, Error> {
        let mut take = |name: &str, alias: &str| {
            parameters.alias(alias, name);
            match parameters.take(name) {
                Some(_) if !uses_tls => {
                    Err(invalid(format!("{name} is set, but the URL does not enable TLS")))
                }
                path => Ok(path.map(PathBuf::from)),
            }
        };
        let options = Self {
            ca_file: take("ca_file", "cacertfile")?,
            cert_file: take("cert_file", "client_cert")?,
            key_file: take("key_file", "client_key")?,
            ..Self::default()
        };
        Ok(uses_tls.then_some(options))
    }

    /// Loads the trusted roots, for a driver that builds its own TLS configuration.
    ///
    /// # Errors
    /// The CA file is unreadable, or there is no root.
    pub fn roots(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        files::roots(self.ca_file.as_deref())
    }

    fn load(&self) -> Result<Arc<ClientConfig>, Error> {
        let provider = Arc::new(provider());
        let versions = match self.only_version {
            None => vec![&version::TLS13, &version::TLS12],
            Some(TlsVersion::V1_2) => vec![&version::TLS12],
            Some(TlsVersion::V1_3) => vec![&version::TLS13],
        };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|error| invalid(format!("TLS cannot be set up: {error}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier::new(self, &provider)?));
        let mut config = match (&self.cert_file, &self.key_file) {
            (None, None) => builder.with_no_client_auth(),
            (None, Some(_)) => return Err(invalid("a client key is given without a client certificate")),
            (Some(cert), key) => {
                let identity = files::identity(cert, key.as_ref().unwrap_or(cert), &provider)?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
        };
        config.enable_sni = !self.disable_sni;
        config.alpn_protocols.clone_from(&self.alpn);
        Ok(Arc::new(config))
    }
}

/// Validated TLS settings.
#[derive(Debug, Clone)]
pub struct Tls {
    options: TlsOptions,
    loaded: Arc<Mutex<Loaded>>,
}

struct Loaded {
    /// From the last files that were valid.
    config: Arc<ClientConfig>,
    /// The files as they were last read. Empty if a reloading publisher watches them.
    files: Snapshot,
}

impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Loaded").finish_non_exhaustive()
    }
}

impl Tls {
    /// Validates the options and the files that they name.
    ///
    /// # Errors
    /// A file is unreadable or malformed, the key does not match the certificate, or there is no root to verify with.
    pub fn new(options: TlsOptions) -> Result<Self, Error> {
        let (config, files) = if is_recording() {
            (options.load(), Snapshot::default())
        } else {
            Snapshot::default().record(|| options.load())
        };
        Ok(Self { loaded: Arc::new(Mutex::new(Loaded { config: config?, files })), options })
    }

    /// The options that this was made from.
    pub fn options(&self) -> &TlsOptions {
        &self.options
    }

    /// The configuration for one new connection. Files are read again, so that renewed certificates need no restart.
    /// If they have become invalid, their last valid contents are used and one warning is logged.
    ///
    /// Settings that were created for a [`ReloadingPublisher`](crate::ReloadingPublisher) leave reloading to it.
    pub fn config(&self) -> Arc<ClientConfig> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let TlsOptions { ca_file, crl_file, cert_file, .. } = &self.options;
        if ca_file.is_none() && crl_file.is_none() && cert_file.is_none() {
            return loaded.config.clone();
        }
        let files = loaded.files.reread();
        if files != loaded.files {
            match files.record(|| self.options.load()).0 {
                Ok(config) => loaded.config = config,
                Err(error) => {
                    tracing::warn!(%error, "cannot reload the TLS files; keeping their previous contents");
                }
            }
            loaded.files = files;
        }
        // A resumed session would skip the check of both certificates.
        let mut config = ClientConfig::clone(&loaded.config);
        config.resumption = Resumption::default();
        Arc::new(config)
    }

    /// A connector with the current [`config`](Self::config).
    pub fn connector(&self) -> TlsConnector {
        self.config().into()
    }

    /// The name to use in a handshake with `host`.
    ///
    /// # Errors
    /// It is neither a DNS name nor an IP address.
    pub fn server_name(&self, host: &str) -> io::Result<ServerName<'static>> {
        let name = self.options.server_name.as_deref().unwrap_or(host);
        name.to_owned().try_into().map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
    }
}

/// Whether an I/O error comes from TLS, such as a rejected certificate, and not from the network.
pub fn is_tls_error(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(cause) if cause.is::<tokio_rustls::rustls::Error>())
}

/// Makes ring the process's default rustls provider, unless there is one. Call it before using a driver that takes no
/// provider: rustls panics if it has to choose between two.
pub fn install_default_provider() {
    // An error means that a default is installed already.
    let _ = provider().install_default();
}

#[allow(deprecated, reason = "newer rustls versions recommend a provider that needs CMake to build")]
fn provider() -> CryptoProvider {
    ring::default_provider()
}
