//! Times and counts in reports and errors.

use std::time::{Duration, SystemTime};

pub use posthaste::internal::text::human;

/// A time as `2026-01-31T12:00:00.000Z`.
pub fn timestamp(time: SystemTime) -> String {
    // The formatter supports only 1970 to 9999. No database generates other times by itself.
    let latest = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    humantime::format_rfc3339_millis(time.clamp(SystemTime::UNIX_EPOCH, latest)).to_string()
}

/// A count with its noun: `1 run`, `2 runs`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A count of messages.
pub fn messages(count: u64) -> String {
    counted(count, "message")
}
