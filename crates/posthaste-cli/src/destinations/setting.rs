//! The configuration keys that a kind of destination declares.
#![allow(dead_code, reason = "each combination of features uses a subset")]

/// A key of `[destinations.NAME]`, and its type.
pub(crate) type Setting = (&'static str, Type);

/// How a setting is validated and printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    Text,
    /// Passed on separated by commas.
    List,
    Bool,
    /// A non-negative integer.
    Integer,
    /// A positive duration with a unit.
    Duration,
    /// A duration that may be zero.
    Delay,
    /// Never printed. Also declares the key `NAME_file`.
    Secret,
    /// As `Secret` and `List`.
    Secrets,
    /// A table whose entries are passed on as `NAME.KEY`. Values are printed unless the key suggests a secret.
    Map,
    /// As `Map`, but no value is printed.
    Headers,
}

/// Accepted by every kind. Read by `Overrides::take_from`.
pub(crate) const COMMON: &[Setting] = &[("default_content_type", Type::Text), ("message_id", Type::Text)];

/// Read by `TlsOptions::take_from`.
pub(crate) const TLS: &[Setting] =
    &[("ca_file", Type::Text), ("cert_file", Type::Text), ("key_file", Type::Text)];

/// Read by `CloudEvents::take_from`.
pub(crate) const CLOUD_EVENTS: &[Setting] =
    &[("cloudevents", Type::Bool), ("cloudevents_source", Type::Text)];

/// Read by the kinds that publish batches.
pub(crate) const BATCHES: &[Setting] = &[("batch_size", Type::Integer), ("batch_linger", Type::Delay)];

impl Type {
    pub(crate) fn is_secret(self) -> bool {
        matches!(self, Self::Secret | Self::Secrets | Self::Headers)
    }
}
