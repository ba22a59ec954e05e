//! Lists of whole URLs, which other clients take for a cluster. Read as one URL, all but the last host would become part
//! of the password.

use posthaste::Error;

use crate::invalid;
use crate::url::{Parts, is_host_list, split_scheme};

/// Keeps the search linear.
const MAX_URLS: usize = 256;

fn is_separator(character: char) -> bool {
    matches!(character, ',' | ';') || character.is_whitespace()
}

/// Returns one URL for each host of a URL, or of a list of URLs.
///
/// # Errors
/// The URLs differ in more than their hosts, or the list of hosts is malformed or too long.
pub fn split_hosts(text: &str) -> Result<Vec<String>, Error> {
    let text = merge(text)?;
    let Some((scheme, rest)) = split_scheme(&text) else { return Ok(vec![text]) };
    let Parts { credentials, address, path, query } = Parts::split(rest);
    if !address.contains(is_separator) {
        return Ok(vec![text]);
    }

    let hosts: Vec<_> = address.split_terminator(',').map(str::trim).collect();
    if hosts.iter().any(|host| host.is_empty() || host.contains(is_separator)) {
        return Err(invalid("only single commas can separate several hosts"));
    }
    if hosts.len() > MAX_URLS {
        return Err(invalid(format!("it lists more than {MAX_URLS} hosts")));
    }

    let login = credentials.map_or_default(|credentials| format!("{credentials}@"));
    Ok(hosts.iter().map(|host| format!("{scheme}://{login}{host}{path}{query}")).collect())
}

/// Splits before each URL that follows a complete URL of the same protocol. Returns the scheme and the parts of each.
pub(crate) fn split(text: &str) -> Vec<(&str, Parts<'_>)> {
    let Some((mut scheme, rest)) = split_scheme(text) else { return Vec::new() };
    let mut urls = Vec::new();
    let mut start = 0;
    for (at, delimiter) in rest.match_indices("://").take(MAX_URLS) {
        let Some((previous, next_scheme)) = rest[start..at].rsplit_once(is_separator) else { continue };
        let parts = Parts::split(previous.trim_end_matches(is_separator));
        let is_same_protocol =
            next_scheme.trim_end_matches('s').eq_ignore_ascii_case(scheme.trim_end_matches('s'));
        if is_same_protocol && is_host_list(parts.address) {
            urls.push((scheme, parts));
            scheme = next_scheme;
            start = at + delimiter.len();
        }
    }
    urls.push((scheme, Parts::split(&rest[start..])));
    urls
}

/// Turns `nats://login@a,nats://login@b?query` into `nats://login@a,b?query`. The first URL has the login, and the last one
/// the path and the query. The others may repeat them.
pub(crate) fn merge(text: &str) -> Result<String, Error> {
    let urls = split(text);
    let [(scheme, first), .., (_, last)] = urls.as_slice() else { return Ok(text.to_owned()) };

    let agrees = |(own_scheme, own): &(&str, Parts<'_>)| {
        own_scheme.eq_ignore_ascii_case(scheme)
            && [None, first.credentials].contains(&own.credentials)
            && ["", "/", last.path].contains(&own.path)
            && ["", last.query].contains(&own.query)
    };
    if !urls.iter().all(agrees) {
        return Err(invalid("it lists several URLs that differ in more than their hosts; write one URL"));
    }

    let login = first.credentials.map_or_default(|credentials| format!("{credentials}@"));
    let hosts: Vec<_> = urls.iter().map(|(_, parts)| parts.address).collect();
    Ok(format!("{scheme}://{login}{}{}{}", hosts.join(","), last.path, last.query))
}
