//! The command-line spelling of a filter.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::Filter;
use crate::text::is_invisible;
use crate::{Error, Key};

/// Parses `TYPE/ID`. The id may contain slashes. In the type, write a slash as `\/`.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if there is no separator.
pub fn parse_aggregate(text: &str) -> Result<Key, Error> {
    let (mut aggregate_type, mut chars) = (String::new(), text.chars());
    while let Some(next) = chars.next() {
        match next {
            '/' => return Ok(Key::new(&aggregate_type, chars.as_str())),
            '\\' if chars.as_str().starts_with(['/', '\\']) => aggregate_type.extend(chars.next()),
            other => aggregate_type.push(other),
        }
    }
    Err(Error::invalid_input(format!("invalid aggregate {text:?}; expected TYPE/ID, such as order/7")))
}

/// Formats a key as [`parse_aggregate`] reads it.
pub fn format_aggregate(key: &Key) -> String {
    format!("{}/{}", key.aggregate_type().replace('\\', r"\\").replace('/', r"\/"), key.aggregate_id())
}

/// Quotes one shell argument. Control and other invisible characters are escaped as `$'…'`, which Bash and Zsh accept,
/// so the result is safe to print.
pub fn shell_quote(text: &str) -> String {
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-./:@+,".contains(c)) {
        text.to_owned()
    } else if text.contains(is_invisible) {
        format!("$'{}'", text.as_bytes().escape_ascii())
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

pub(super) fn format(subcommand: &str, filter: &Filter) -> String {
    let mut words = vec![format!("posthaste {subcommand}")];
    words.extend(arguments(filter));
    if words.len() == 1 && matches!(subcommand, "cancel" | "retry" | "replay" | "redrive" | "discard") {
        words.push("--all".to_owned());
    }
    words.join(" ")
}

pub(super) fn arguments(filter: &Filter) -> Vec<String> {
    let Filter { ids, state, aggregate, event_type, idempotency_key, since, until, error, exact_error } =
        filter;
    let time = |at| humantime::format_rfc3339(clamp_time(at)).to_string();
    let options = [
        ("state", state.map(|state| state.to_string())),
        ("aggregate", aggregate.as_ref().map(format_aggregate)),
        ("event-type", event_type.as_ref().map(|glob| glob.as_str().to_owned())),
        ("idempotency-key", idempotency_key.clone()),
        ("since", since.map(time)),
        ("until", until.map(time)),
        ("error", error.clone()),
        ("exact-error", exact_error.clone()),
    ];
    let options = options.into_iter().filter_map(|(name, value)| {
        let value = value?;
        Some(format!("--{name}{}{}", if value.starts_with('-') { '=' } else { ' ' }, shell_quote(&value)))
    });
    ids.iter().map(ToString::to_string).chain(options).collect()
}

/// Limits a time to the years 1970 to 9999, which every store and RFC 3339 can represent.
pub(super) fn clamp_time(time: SystemTime) -> SystemTime {
    time.clamp(UNIX_EPOCH, UNIX_EPOCH + Duration::from_secs(253_402_300_799))
}
