//! The configuration keys that a kind of destination declares.
#![allow(dead_code, reason = "each combination of features uses a subset")]

use std::collections::HashSet;

use clap::{Arg, ArgAction};
use posthaste_connect::is_secret_name;

use super::{Kind, kinds};
use crate::durations;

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

/// Accepted by every kind. Read by `DefaultContentType::take_from`.
pub(crate) const COMMON: &[Setting] = &[("default_content_type", Type::Text)];

/// Read by `TlsOptions::take_from`.
pub(crate) const TLS: &[Setting] =
    &[("ca_file", Type::Text), ("cert_file", Type::Text), ("key_file", Type::Text)];

/// Read by `CloudEvents::take_from`.
pub(crate) const CLOUD_EVENTS: &[Setting] =
    &[("cloudevents", Type::Bool), ("cloudevents_source", Type::Text)];

impl Type {
    pub(crate) fn is_secret(self) -> bool {
        matches!(self, Self::Secret | Self::Secrets | Self::Headers)
    }
}

/// The settings of all kinds, each once.
fn all() -> impl Iterator<Item = Setting> {
    let mut seen = HashSet::new();
    kinds().flat_map(Kind::keys).copied().filter(move |(name, _)| seen.insert(*name))
}

/// The setting that a key belongs to: itself, the table of `TABLE.KEY`, or the secret of `NAME_file`.
pub(crate) fn find(key: &str) -> Option<Setting> {
    let name = table_entry(key).map_or(key, |(table, _)| table);
    all().find(|(known, value_type)| {
        *known == name
            || matches!(value_type, Type::Secret | Type::Secrets) && name.strip_suffix("_file") == Some(known)
    })
}

/// The settings that are tables, each with the separator that `_` represents in the name of a variable.
pub(crate) fn tables() -> impl Iterator<Item = (&'static str, &'static str)> {
    all().filter_map(|(name, value_type)| match value_type {
        Type::Map => Some((name, ".")),
        Type::Headers => Some((name, "-")),
        _ => None,
    })
}

/// Splits `TABLE.KEY`.
pub(crate) fn table_entry(key: &str) -> Option<(&str, &str)> {
    key.split_once('.').filter(|(table, _)| tables().any(|(name, _)| name == *table))
}

/// The options that parse every setting except tables.
pub(crate) fn options() -> impl Iterator<Item = Arg> {
    let option = |name: &str| Arg::new(name.to_owned()).long(name.replace('_', "-"));
    let list = move |name: &str| option(name).value_delimiter(',').action(ArgAction::Append);
    let integer = |text: &str| text.parse::<u64>().map_err(|_| "must be a non-negative integer");
    all().flat_map(move |(name, value_type)| match value_type {
        Type::Text => vec![option(name)],
        Type::List => vec![list(name)],
        Type::Bool => vec![option(name).value_parser(clap::value_parser!(bool)).action(ArgAction::Set)],
        Type::Integer => vec![option(name).value_parser(integer)],
        Type::Duration => vec![option(name).value_parser(durations::parse)],
        Type::Delay => vec![option(name).value_parser(durations::parse_wait)],
        Type::Secret => vec![option(name), option(&format!("{name}_file"))],
        Type::Secrets => vec![list(name), option(&format!("{name}_file"))],
        Type::Map | Type::Headers => Vec::new(),
    })
}

/// Whether the value of a key must not be shown.
pub(crate) fn is_secret(key: &str) -> bool {
    match (find(key), table_entry(key)) {
        (Some((_, value_type)), Some((_, entry))) => value_type.is_secret() || is_secret_name(entry),
        (Some((name, value_type)), None) => value_type.is_secret() && name == key,
        (None, _) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_key_has_one_type() {
        for setting in kinds().flat_map(Kind::keys) {
            assert_eq!(find(setting.0), Some(*setting));
        }
    }
}
