//! Parsing of the times that operators enter.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::Error;

const SECONDS_PER_DAY: u64 = 86_400;

/// Parses a bound of a [`Filter`](crate::ops::Filter).
///
/// Accepts an age relative to `now` (`2h`, `2h ago`), `now`, `today`, `yesterday`, a date (`2026-01-31`), a date and time
/// (`2026-01-31 12:00`, RFC 3339), and Unix time in seconds or milliseconds. Without an offset, the time zone is UTC.
/// In an age, `m` means minutes and `M` means months.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) for anything else, and for dates before 1970.
pub fn parse_time(text: &str, now: SystemTime) -> Result<SystemTime, Error> {
    let text = text.trim();
    let midnight = |days_ago: u64| {
        let day = now.duration_since(UNIX_EPOCH).ok()?.as_secs() / SECONDS_PER_DAY;
        Some(UNIX_EPOCH + Duration::from_secs(day.saturating_sub(days_ago) * SECONDS_PER_DAY))
    };
    let time = match text.to_ascii_uppercase().as_str() {
        "NOW" => Some(now),
        "TODAY" => midnight(0),
        "YESTERDAY" => midnight(1),
        other => date_time(other).or_else(|| unix_time(other)).or_else(|| age(text, now)),
    };
    time.ok_or_else(|| {
        Error::invalid_input(
            "expected an age such as 2h, a date such as 2026-01-31, or a time such as 2026-01-31T12:00:00Z",
        )
    })
}

fn age(text: &str, now: SystemTime) -> Option<SystemTime> {
    let text = text.strip_suffix(" ago").or(text.strip_prefix('-')).unwrap_or(text);
    let age = humantime::parse_duration(text).ok().filter(|_| text != "0")?;
    Some(now.checked_sub(age).unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH))
}

/// Parses Unix time in seconds or milliseconds. A number with another count of digits is more likely a year, a date or an
/// age without its unit.
fn unix_time(text: &str) -> Option<SystemTime> {
    let number = text.parse().ok()?;
    match text.len() {
        10 => Some(UNIX_EPOCH + Duration::from_secs(number)),
        13 => Some(UNIX_EPOCH + Duration::from_millis(number)),
        _ => None,
    }
}

fn date_time(text: &str) -> Option<SystemTime> {
    let (date, rest) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
    let (time, zone) = rest.split_at(rest.find(['Z', 'U', '+', '-', ' ']).unwrap_or(rest.len()));
    let seconds = if time.len() == "00:00".len() { ":00" } else { "" };
    let local = humantime::parse_rfc3339(&format!("{date}T{}{seconds}Z", time.replace(',', "."))).ok()?;
    match zone.trim() {
        "" | "Z" | "UTC" => Some(local),
        zone => match zone.split_at_checked(1)? {
            ("+", east) => local.checked_sub(offset(east)?),
            ("-", west) => local.checked_add(offset(west)?),
            _ => None,
        },
    }
}

/// Parses `HH`, `HHMM` or `HH:MM`.
fn offset(text: &str) -> Option<Duration> {
    let number = |digits: &str, max| digits.parse::<u64>().ok().filter(|it| digits.len() == 2 && *it <= max);
    let (hours, rest) = text.split_at_checked(2)?;
    let minutes = if rest.is_empty() { 0 } else { number(rest.strip_prefix(':').unwrap_or(rest), 59)? };
    Some(Duration::from_mins(number(hours, 23)? * 60 + minutes))
}
