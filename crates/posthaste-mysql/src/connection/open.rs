//! Opens a driver connection, with or without TLS according to `ssl-mode`.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mysql_async::{ClientIdentity, Conn, DriverError, Error as Driver, IoError, OptsBuilder, SslOpts};
use posthaste_connect::{Verification, install_default_provider, invalid, is_tls_error};

use super::ssl::SslMode;
#[cfg(unix)]
use super::tunnel;
use crate::connection::target::Target;
use crate::error::Failure;

/// Also returned for a plaintext login of a user with `REQUIRE SSL`.
const ACCESS_DENIED: u16 = 1045;
const SECURE_TRANSPORT_REQUIRED: u16 = 3159;

/// Connects within the URL's timeout, or else within `default_timeout`.
pub(crate) async fn open(target: &Target, default_timeout: Duration) -> Result<Conn, Failure> {
    let limit = target.connect_timeout.unwrap_or(default_timeout);
    tokio::time::timeout(limit, Box::pin(negotiate(target))).await.unwrap_or(Err(Failure::TimedOut))
}

async fn negotiate(target: &Target) -> Result<Conn, Failure> {
    match target.mode {
        SslMode::Disabled => plaintext(target).await,
        SslMode::OnDemand => match plaintext(target).await {
            Err(first) if matches!(first.code(), Some(ACCESS_DENIED | SECURE_TRANSPORT_REQUIRED)) => {
                encrypted(target).await.map_err(|second| if second.code().is_some() { second } else { first })
            }
            result => result,
        },
        SslMode::Preferred => match encrypted(target).await {
            Err(Failure::Driver(Driver::Driver(DriverError::NoClientSslFlagFromServer))) => {
                plaintext(target).await
            }
            Err(Failure::Driver(error)) if is_tls_failure(&error) => {
                tracing::warn!(%error, "TLS failed; connecting unencrypted, as ssl-mode=PREFERRED allows");
                plaintext(target).await
            }
            result => result,
        },
        SslMode::Required | SslMode::VerifyCa | SslMode::VerifyIdentity => encrypted(target).await,
    }
}

async fn plaintext(target: &Target) -> Result<Conn, Failure> {
    Ok(Conn::new(target.opts.clone()).await?)
}

/// Uses the driver's own TLS where that works, and the tunnel otherwise.
async fn encrypted(target: &Target) -> Result<Conn, Failure> {
    install_default_provider();
    #[cfg(unix)]
    if target.needs_tunnel.load(Relaxed) {
        return Ok(tunnel::connect(target).await?);
    }
    let result = with_driver_tls(target).await;
    #[cfg(unix)]
    if result
        .as_ref()
        .is_err_and(|failure| !matches!(failure, Failure::Driver(error) if !is_tls_failure(error)))
    {
        let conn = tunnel::connect(target).await?;
        target.needs_tunnel.store(true, Relaxed);
        return Ok(conn);
    }
    result
}

async fn with_driver_tls(target: &Target) -> Result<Conn, Failure> {
    let options = target.tls.options();
    if target.opts.socket().is_some() || options.crl_file.is_some() || options.only_version.is_some() {
        return Err(invalid("ssl-crl, tls-version and TLS on a socket are supported only on Unix").into());
    }
    let ssl = if options.verification == Verification::None {
        SslOpts::default().with_danger_accept_invalid_certs(true)
    } else {
        let roots = options.roots()?.iter().map(|root| root.to_vec().into()).collect();
        SslOpts::default().with_disable_built_in_roots(true).with_root_certs(roots)
    };
    let identity = options.cert_file.as_ref().map(|cert| {
        ClientIdentity::new(cert.clone().into(), options.key_file.as_ref().unwrap_or(cert).clone().into())
    });
    Ok(Conn::new(OptsBuilder::from_opts(target.opts.clone()).ssl_opts(ssl.with_client_identity(identity)))
        .await?)
}

fn is_tls_failure(error: &Driver) -> bool {
    match error {
        Driver::Io(IoError::Tls(_)) => true,
        Driver::Io(IoError::Io(error)) => is_tls_error(error),
        _ => false,
    }
}
