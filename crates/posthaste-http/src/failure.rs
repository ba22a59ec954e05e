//! Maps responses and transport errors to failure classes. A reason never contains the URL or a response body.

use std::error::Error;
use std::io;
use std::time::{Duration, SystemTime};

use posthaste::FailureScope::{Target, Unknown};
use posthaste::PublishError;
use posthaste_connect::is_tls_error;
use reqwest::Response;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};

const TLS_FAILED: &str = "TLS failed";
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
    let error = match code {
        429 => PublishError::throttled(delay, reason).with_scope(Target),
        502..=504 | 507 => {
            PublishError::throttled(delay, reason).with_scope(if delay.is_some() { Target } else { Unknown })
        }
        _ if unavailable.contains(&code) && delay.is_some() => {
            PublishError::throttled(delay, reason).with_scope(Unknown)
        }
        _ if unavailable.contains(&code) => PublishError::unavailable(reason).with_scope(Unknown),
        413 | 414 | 431 if delay.is_none() => PublishError::rejected(reason),
        // These are about the message. A bad deployment, a proxy or a revoked token can cause any of the others.
        400 | 409 | 412 | 422 => PublishError::failed(reason),
        300..=399 => {
            PublishError::failed(format!("{reason}; redirects are not followed")).with_scope(Unknown)
        }
        _ => PublishError::failed(reason).with_scope(Unknown),
    };
    Err(delay.into_iter().fold(error, PublishError::with_retry_after))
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
    PublishError::unavailable("timed out waiting for the webhook endpoint").with_scope(Unknown)
}

pub(crate) fn connect_timed_out() -> PublishError {
    PublishError::unavailable("timed out connecting to the webhook endpoint")
}

/// A failure to connect affects every URL. Once the request is sent, it may be the request's fault.
pub(crate) fn of_request(error: reqwest::Error) -> PublishError {
    match (error.is_connect(), error.is_timeout()) {
        (true, true) => connect_timed_out(),
        (false, true) => timed_out(),
        (true, false) => of_transport(error.without_url()),
        (false, false) => {
            let error = of_transport(error.without_url());
            // With TLS 1.3, a server refuses a client certificate after the client has finished its handshake.
            if error.reason().starts_with(TLS_FAILED) { error } else { error.with_scope(Unknown) }
        }
    }
}

/// An outage whose reason is the innermost cause.
pub(crate) fn of_transport(error: impl Error + Send + Sync + 'static) -> PublishError {
    let mut cause: &(dyn Error + 'static) = &error;
    let reason = loop {
        let inner = match cause.downcast_ref::<io::Error>() {
            Some(io) if is_tls_error(io) => break format!("{TLS_FAILED}: {io}"),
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
