//! Maps responses and transport errors to failure classes. A reason never contains the URL or a response body.

use std::error::Error;
use std::io;
use std::time::{Duration, SystemTime};

use posthaste::PublishError;
use posthaste_connect::is_tls_error;
use reqwest::Response;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};

const MAX_RETRY_AFTER: Duration = Duration::from_hours(24);

pub(crate) fn check_status(
    response: &Response,
    unavailable: &[u16],
    now: SystemTime,
) -> Result<(), PublishError> {
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let code = status.as_u16();
    let reason = status
        .canonical_reason()
        .map_or_else(|| format!("HTTP {code}"), |text| format!("HTTP {code} {text}"));
    let delay = retry_after(response.headers(), now);
    Err(match code {
        429 | 502..=504 | 507 => PublishError::throttled(delay, reason),
        _ if unavailable.contains(&code) && delay.is_some() => PublishError::throttled(delay, reason),
        _ if unavailable.contains(&code) => PublishError::unavailable(reason),
        413 | 414 | 431 => PublishError::rejected(reason),
        300..=399 => PublishError::failed(format!("{reason}; redirects are not followed")),
        _ => PublishError::failed(reason),
    })
}

/// Reads seconds or an HTTP date. A date is compared with the response's `Date`, because the clocks may differ.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    match text(RETRY_AFTER)?.parse::<f64>() {
        Ok(seconds) if seconds.is_finite() => {
            Duration::try_from_secs_f64(seconds.min(MAX_RETRY_AFTER.as_secs_f64())).ok()
        }
        _ => Some(date(RETRY_AFTER)?.duration_since(date(DATE).unwrap_or(now)).ok()?.min(MAX_RETRY_AFTER)),
    }
}

pub(crate) fn timed_out() -> PublishError {
    PublishError::unavailable("timed out waiting for the webhook endpoint")
}

pub(crate) fn of_request(error: reqwest::Error) -> PublishError {
    if error.is_timeout() { timed_out() } else { of_transport(error.without_url()) }
}

/// An outage whose reason is the innermost cause.
pub(crate) fn of_transport(error: impl Error + Send + Sync + 'static) -> PublishError {
    let mut cause: &(dyn Error + 'static) = &error;
    let reason = loop {
        let inner = match cause.downcast_ref::<io::Error>() {
            Some(io) if is_tls_error(io) => break format!("TLS failed: {io}"),
            Some(io) if io.kind() == io::ErrorKind::ConnectionRefused => {
                break "connection refused".to_owned();
            }
            // `io::Error::source` skips the error that it wraps.
            Some(io) => io.get_ref().map(|inner| inner as &(dyn Error + 'static)),
            None => cause.source(),
        };
        match inner {
            Some(inner) => cause = inner,
            None => break cause.to_string(),
        }
    };
    PublishError::unavailable(reason).with_source(error)
}
