//! The names of outboxes and destinations in paths.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The path segment of a name. It escapes with `~` instead of `%`, because proxies decode or refuse `%2F`, and browsers
/// resolve `%2E%2E` like `..`.
pub(crate) fn segment(name: &str) -> String {
    match name {
        "" | "." | ".." => format!("~{name}"),
        _ => utf8_percent_encode(name, ESCAPED).to_string().replace('%', "~"),
    }
}
