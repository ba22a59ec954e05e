//! What the destinations for cloud services share. Their URLs name a resource instead of a host.

use std::error::Error as StdError;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use posthaste::{Error, FailureClass, PublishError};
use tokio::time::Instant;

use crate::connection_string::{MAX_BYTES, decode};
use crate::pasted::unquote;
use crate::url::{split_port, split_scheme};
use crate::{ConnectionString, Engine, Parameters, invalid, is_tls_error};

/// How long an idle connection is kept.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Splits `scheme://resource?name=value` into the lowercase scheme, the decoded resource and the parameters, which
/// `settings` override.
///
/// # Errors
/// The URL is malformed, is longer than 64 KiB, or has a user name.
pub fn parse_url(url: &str, settings: Parameters) -> Result<(String, String, Parameters), Error> {
    let split = || {
        if url.len() > MAX_BYTES {
            return Err(invalid("it is longer than 64 KiB"));
        }
        let (scheme, rest) = split_scheme(unquote(url)).ok_or_else(|| invalid("expected scheme://name"))?;
        let (resource, query) = rest.split_once('?').unwrap_or((rest, ""));
        if resource.contains('@') {
            return Err(invalid("this destination takes no user name or password in its URL"));
        }
        let mut parsed = ConnectionString::default();
        parsed.read_query(query, Engine::Postgres)?;
        parsed.parameters.alias("endpoint_url", "endpoint");
        parsed.parameters.override_with(settings);
        Ok((scheme.to_ascii_lowercase(), decode(resource.trim_matches('/'))?, parsed.parameters))
    };
    split().map_err(|error| invalid(format!("invalid destination URL: {error}")))
}

/// Normalizes the address of a service to a URL without a trailing slash. Without a scheme, a port other than 443 means
/// plain HTTP.
///
/// # Errors
/// It is neither an HTTP URL nor `host:port`. The error begins with `name`.
pub fn parse_endpoint(name: &str, text: &str) -> Result<String, Error> {
    let text = unquote(text);
    let (scheme, rest) = split_scheme(text).map_or((None, text), |(scheme, rest)| (Some(scheme), rest));
    let rest = rest.trim_end_matches('/');
    let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let is_path = path.chars().all(|c| c.is_ascii_alphanumeric() || "/-._~".contains(c));
    let scheme = split_port(address)
        .filter(|(host, _)| !host.is_empty() && host.is_ascii() && is_path)
        .and_then(|(_, port)| match scheme {
            Some(scheme) => ["http", "https"].into_iter().find(|known| known.eq_ignore_ascii_case(scheme)),
            None => Some(if matches!(port, None | Some(443)) { "https" } else { "http" }),
        })
        .ok_or_else(|| {
            invalid(format!("{name} must be a URL such as http://localhost:8080, or host:port"))
        })?;
    Ok(format!("{scheme}://{rest}"))
}

/// Normalizes a region, which becomes part of a host name.
///
/// # Errors
/// It has other characters than letters, digits and hyphens.
pub fn parse_region(text: &str) -> Result<String, Error> {
    Some(text.trim().to_ascii_lowercase())
        .filter(|region| is_word(region, 63, "-"))
        .ok_or_else(|| invalid("region must be the code of a region, of letters, digits and hyphens"))
}

/// Checks a positive integer that the service limits.
///
/// # Errors
/// It is not from 1 to `max`.
pub fn check_limit(name: &str, value: usize, max: usize) -> Result<usize, Error> {
    Some(value)
        .filter(|value| (1..=max).contains(value))
        .ok_or_else(|| invalid(format!("{name} must be from 1 to {max}, the limit of the service")))
}

/// The time after which a request for credentials is given up. A publish that waits for it can end earlier.
pub fn credentials_timeout(publish_timeout: Duration) -> Duration {
    publish_timeout.max(Duration::from_secs(30))
}

/// Whether the text has 1 to `max` ASCII letters, digits or `punctuation`.
pub fn is_word(text: &str, max: usize, punctuation: &str) -> bool {
    (1..=max).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// Why a request got no response. Only an I/O error is quoted, because the others may quote a request or credentials.
pub fn network_cause(error: &(dyn StdError + 'static)) -> String {
    let mut cause = "the request was not answered".to_owned();
    let mut next = Some(error);
    while let Some(error) = next {
        next = match error.downcast_ref::<io::Error>() {
            Some(io) if is_tls_error(io) => return format!("TLS failed: {io}"),
            Some(io) => {
                cause = io.to_string();
                // `io::Error::source` skips the error that it wraps.
                io.get_ref().map(|inner| inner as &(dyn StdError + 'static))
            }
            None => error.source(),
        };
    }
    cause
}

/// A client with its connections, but not its credentials. After an outage it is replaced, at most once a second, so that
/// a changed address takes effect without a restart.
pub struct Session<C> {
    /// The client.
    pub client: C,
    opened: Instant,
    has_failed: AtomicBool,
}

impl<C> Session<C> {
    /// Starts a session.
    pub fn new(client: C) -> Self {
        Self { client, opened: Instant::now(), has_failed: AtomicBool::new(false) }
    }

    /// Whether to keep using it.
    pub fn is_usable(&self) -> bool {
        !self.has_failed.load(Ordering::Relaxed) || self.opened.elapsed() < Duration::from_secs(1)
    }

    /// Records a failed request.
    pub fn observe(&self, error: &PublishError) {
        if error.class() == FailureClass::Unavailable {
            self.has_failed.store(true, Ordering::Relaxed);
        }
    }
}

/// The relay's headers that become attributes only if the other headers leave room for them, most important first.
///
/// Subscription filters see only attributes, so a new header of the relay must not displace an existing attribute. List
/// every new header here.
pub fn spare_attributes(record: &posthaste::Record) -> Vec<&'static str> {
    let outbox = crate::metadata::outbox(record).map(|(name, _)| name);
    outbox.into_iter().chain(["x-outbox-position"]).collect()
}
