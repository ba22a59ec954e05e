//! Connection strings, password redaction and TLS, shared by the stores and destinations of [Posthaste](posthaste).
//!
//! This crate knows syntax and certificates. Each store or destination decides what its parameters mean. No error
//! quotes a connection string, or any value from one other than a file name.

mod connection_string;
mod keywords;
mod parameters;
mod redact;
mod tls;
mod url;

pub use connection_string::{ConnectionString, Engine, Host, with_database};
pub use parameters::{Parameters, choose};
pub use redact::redact;
pub use tls::{Tls, TlsOptions, TlsVersion, Verification, install_default_provider, is_tls_error};
pub use url::escape_credentials;

/// An error of kind [`InvalidInput`](posthaste::ErrorKind::InvalidInput).
pub fn invalid(text: impl Into<String>) -> posthaste::Error {
    posthaste::Error::new(posthaste::ErrorKind::InvalidInput, text)
}
