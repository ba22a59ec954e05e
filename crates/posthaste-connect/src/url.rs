//! Splits URLs and Go DSNs into their parts.
//!
//! An RFC 3986 parser is not enough: database URLs have host lists, and often passwords that were never
//! percent-encoded. Splitting inside such a password would put a piece of it into a DNS query or an error.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// The networks that a DSN of Go's MySQL driver can name.
const GO_NETWORKS: [&str; 4] = ["tcp(", "tcp4(", "tcp6(", "unix("];

/// `credentials@address/path?query`, not yet decoded.
pub(crate) struct Parts<'a> {
    pub(crate) credentials: Option<&'a str>,
    pub(crate) address: &'a str,
    /// Empty, or with its leading `/`.
    pub(crate) path: &'a str,
    /// Empty, or with its leading `?`.
    pub(crate) query: &'a str,
}

impl<'a> Parts<'a> {
    /// Splits a Go DSN, or what follows the `://` of a URL.
    pub(crate) fn split(text: &'a str) -> Self {
        let go_address = go_address_start(text);
        let start = go_address.or_else(|| credentials_end(text).map(|at| at + 1)).unwrap_or(0);
        let rest = &text[start..];
        let (location, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
        let end = if go_address.is_some() { location.find(')').map(|at| at + 1) } else { location.find('/') };
        let (address, path) = location.split_at(end.unwrap_or(location.len()));
        Self { credentials: start.checked_sub(1).map(|at| &text[..at]), address, path, query }
    }
}

/// Returns the scheme, with any `jdbc:` prefix, and what follows `://`.
pub(crate) fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = text.split_once("://")?;
    let is_jdbc = scheme.get(..5).is_some_and(|prefix| prefix.eq_ignore_ascii_case("jdbc:"));
    let allowed = |c: char| c.is_ascii_alphanumeric() || "+-._".contains(c) || (is_jdbc && c == ':');
    scheme.chars().all(allowed).then_some((scheme, rest))
}

/// The offset of `tcp(…)` or `unix(…)`.
pub(crate) fn go_address_start(text: &str) -> Option<usize> {
    let mut starts = text.rmatch_indices('@').map(|(at, _)| at + 1).chain([0]);
    starts.find(|start| GO_NETWORKS.iter().any(|network| text[*start..].starts_with(network)))
}

/// The offset of the `@` after the credentials: the last one before the query.
fn credentials_end(text: &str) -> Option<usize> {
    let head = &text[..query_start(text)];
    let last = head.rfind('@')?;
    if let Some((authority, _)) = head[..last].split_once('/')
        && !head[last..].contains(['/', ':'])
        && is_host_list(after_credentials(authority))
    {
        // The last `@` is part of the database name.
        return authority.rfind('@');
    }
    Some(last)
}

/// The offset of the first `?` that is between a well-formed address and `name=`, or else the length.
pub(crate) fn query_start(text: &str) -> usize {
    /// Keeps the search linear. No password has this many question marks.
    const MAX_CANDIDATES: usize = 256;
    let starts_query = |at: &usize| {
        let location = after_credentials(&text[..*at]);
        let query = &text[at + 1..];
        let has_address = match location.split_once('/') {
            Some((hosts, _)) => is_host_list(hosts),
            None => is_host_list(location) && !contains_address(query),
        };
        has_address
            && query.split_once('=').is_some_and(|(name, _)| is_name(name) || sqlx_option(name).is_some())
    };
    text.match_indices('?').map(|(at, _)| at).take(MAX_CANDIDATES).find(starts_query).unwrap_or(text.len())
}

/// Whether the text contains `@host/`.
pub(crate) fn contains_address(text: &str) -> bool {
    text.split('@').skip(1).filter_map(|rest| rest.split_once('/')).any(|(hosts, _)| is_host_list(hosts))
}

fn after_credentials(text: &str) -> &str {
    text.rsplit_once('@').map_or(text, |(_, rest)| rest)
}

pub(crate) fn is_host_list(text: &str) -> bool {
    !text.ends_with(':') && text.split(',').all(|host| split_port(host).is_some())
}

/// Splits `host`, `host:port` or `[IPv6]:port`.
pub(crate) fn split_port(text: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    let port = match port {
        "" | ":" => None,
        port => Some(port.strip_prefix(':')?.parse().ok()?),
    };
    host.chars().all(|c| c.is_alphanumeric() || "-._~%:".contains(c)).then_some((host, port))
}

/// Whether the text can be the name of a parameter.
pub(crate) fn is_name(text: &str) -> bool {
    (1..=64).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// The setting in a parameter's name of the form `options[SETTING]`. The brackets may be percent-encoded.
pub(crate) fn sqlx_option(name: &str) -> Option<&str> {
    let rest = name.strip_prefix("options")?;
    [("[", "]"), ("%5B", "%5D"), ("%5b", "%5d")]
        .into_iter()
        .find_map(|(open, close)| rest.strip_prefix(open)?.strip_suffix(close))
        .filter(|setting| is_name(setting))
}

/// Percent-encodes the delimiters in a URL's user name and password, so that a strict parser accepts it.
///
/// ```
/// assert_eq!(posthaste_connect::escape_credentials("amqp://ann:a?b@c@host/v"), "amqp://ann:a%3Fb%40c@host/v");
/// ```
pub fn escape_credentials(url: &str) -> String {
    const DELIMITERS: &AsciiSet = &CONTROLS.add(b'@').add(b'?').add(b'/').add(b'#');
    let Some((scheme, rest)) = split_scheme(url) else { return url.to_owned() };
    let (credentials, rest) = rest.split_at(credentials_end(rest).unwrap_or(0));
    format!("{scheme}://{}{rest}", utf8_percent_encode(credentials, DELIMITERS))
}
