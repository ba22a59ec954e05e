//! libpq's TLS and authentication parameters.

use std::path::{Path, PathBuf};

use posthaste::Error;
use posthaste_connect::{Parameters, Tls, TlsOptions, TlsVersion, Verification, invalid};
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode as DriverMode, SslNegotiation};

use super::defaults::in_home;
use super::hosts::Server;

/// The values of `sslmode`, from weakest to strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const MODES: &[(&str, SslMode)] = &[
    ("disable", SslMode::Disable),
    ("allow", SslMode::Allow),
    ("prefer", SslMode::Prefer),
    ("require", SslMode::Require),
    ("verify-ca", SslMode::VerifyCa),
    ("verify-full", SslMode::VerifyFull),
    // The name that node-postgres uses.
    ("no-verify", SslMode::Require),
];

impl SslMode {
    /// The driver's mode for the first attempt.
    pub(crate) fn to_driver(self) -> DriverMode {
        match self {
            Self::Disable | Self::Allow => DriverMode::Disable,
            Self::Prefer => DriverMode::Prefer,
            Self::Require | Self::VerifyCa | Self::VerifyFull => DriverMode::Require,
        }
    }
}

/// The setting that makes TLS mandatory in the absence of `sslmode`, if there is one.
pub(super) fn required_by(
    parameters: &Parameters,
    servers: &[Server],
    has_password_provider: bool,
) -> Option<&'static str> {
    let has = |name| parameters.get(name).is_some_and(|value| !value.is_empty());
    if has("sslmode") || servers.iter().all(Server::is_socket) {
        return None;
    }
    if has("sslrootcert") {
        return Some("sslrootcert");
    }
    // The server receives the token itself. A local proxy offers no TLS, and encrypts the rest of the way.
    let sends_token = has_password_provider && !servers.iter().all(Server::is_local);
    sends_token.then_some("a password command or provider")
}

/// `is_required` selects `require` as the default mode.
pub(super) fn configure(
    parameters: &mut Parameters,
    config: &mut Config,
    servers: &[Server],
    is_required: bool,
) -> Result<(SslMode, Tls), Error> {
    let binding = channel_binding(parameters)?;
    let mut options = options(parameters)?;
    let system_roots = options.ca_file.take_if(|file| file == Path::new("system")).is_some();
    let expects_tls = binding == ChannelBinding::Require
        || options.ca_file.is_some()
        || options.cert_file.is_some()
        || options.only_version.is_some();
    let mode = match parameters.take_choice("sslmode", MODES)? {
        Some(mode) if system_roots && mode < SslMode::Require => {
            return Err(invalid("sslrootcert=system needs sslmode=verify-full"));
        }
        // Anyone can get a certificate from a public CA, so only the name proves anything.
        _ if system_roots => SslMode::VerifyFull,
        Some(mode) => mode,
        None if is_required => SslMode::Require,
        // Loopback traffic cannot be intercepted, and TLS is a fifth of the cost of reading.
        None if !expects_tls && servers.iter().all(Server::is_local) => SslMode::Allow,
        None => SslMode::Prefer,
    };

    let negotiations = [("postgres", SslNegotiation::Postgres), ("direct", SslNegotiation::Direct)];
    let negotiation =
        parameters.take_choice("sslnegotiation", &negotiations)?.unwrap_or(SslNegotiation::Postgres);
    if negotiation == SslNegotiation::Direct && mode < SslMode::Require {
        return Err(invalid("sslnegotiation=direct needs sslmode=require or stronger"));
    }
    config.ssl_mode(mode.to_driver()).ssl_negotiation(negotiation).channel_binding(binding);

    if mode == SslMode::Disable || servers.iter().all(Server::is_socket) {
        // No file is needed, so none has to exist.
        options = TlsOptions::default();
        options.verification = Verification::None;
    } else if mode != SslMode::VerifyFull {
        let verifies = mode == SslMode::VerifyCa || options.ca_file.is_some();
        options.verification = if verifies { Verification::Chain } else { Verification::None };
    }
    Ok((mode, Tls::new(options)?))
}

fn channel_binding(parameters: &mut Parameters) -> Result<ChannelBinding, Error> {
    parameters.take_choice("gssencmode", &[("disable", ()), ("allow", ()), ("prefer", ())])?;
    let choices = [
        ("disable", ChannelBinding::Disable),
        ("prefer", ChannelBinding::Prefer),
        ("require", ChannelBinding::Require),
    ];
    let binding = parameters.take_choice("channel_binding", &choices)?.unwrap_or(ChannelBinding::Prefer);
    // Channel binding is the driver's only way to insist on an authentication method.
    if let Some(methods) = parameters.take("require_auth")
        && !(binding == ChannelBinding::Require && methods.split(',').any(|method| method == "scram-sha-256"))
    {
        return Err(invalid("require_auth is supported only as scram-sha-256 with channel_binding=require"));
    }
    Ok(binding)
}

fn options(parameters: &mut Parameters) -> Result<TlsOptions, Error> {
    let sends_certificate = parameters.take_choice("sslcertmode", &[("allow", true), ("disable", false)])?;
    let mut file = |name: &str, default: &str, has_default: bool| {
        let default = in_home(".postgresql").map(|directory| directory.join(default));
        let default = default.filter(|path| has_default && path.exists());
        parameters.take(name).map(PathBuf::from).or(default)
    };

    let mut options = TlsOptions::default();
    options.ca_file = file("sslrootcert", "root.crt", true);
    options.crl_file = file("sslcrl", "root.crl", options.ca_file.is_some());
    options.cert_file = file("sslcert", "postgresql.crt", true);
    options.key_file = file("sslkey", "postgresql.key", options.cert_file.is_some());
    if sends_certificate == Some(false) {
        options.cert_file = None;
        options.key_file = None;
    }

    // `sslpassword` is ignored. It matters only for an encrypted key, which is refused when it is loaded.
    parameters.take("sslpassword");
    options.disable_sni = parameters.take_bool("sslsni")? == Some(false);
    options.alpn = vec![b"postgresql".to_vec()];

    let versions = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];
    let min = parameters.take_choice("ssl_min_protocol_version", &versions)?;
    let max = parameters.take_choice("ssl_max_protocol_version", &versions[2..])?;
    options.only_version = match (min, max) {
        (Some(3), Some(2)) => {
            return Err(invalid("ssl_min_protocol_version is above ssl_max_protocol_version"));
        }
        (Some(3), _) => Some(TlsVersion::V1_3),
        (_, Some(2)) => Some(TlsVersion::V1_2),
        _ => None,
    };
    Ok(options)
}
