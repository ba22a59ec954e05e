//! Recognizes the `host:port,name=value` strings of the .NET client `StackExchange.Redis`.

use super::plain::is_plain;
use crate::Parameters;
use crate::url::{split_port, split_scheme};

const COMMON_OPTIONS: &str = "password user ssl sslHost abortConnect allowAdmin defaultDatabase serviceName connectTimeout connectRetry syncTimeout";

/// The URL to use instead of such a string, without the password. Returns `None` for any other text.
pub(super) fn equivalent_url(text: &str) -> Option<String> {
    let (scheme, list) = split_scheme(text).unwrap_or(("", text));
    if !matches!(scheme, "" | "redis" | "rediss") {
        return None;
    }

    let (first, _) = list.split_once(',')?;
    let address = match split_port(first.trim()) {
        Some((host, _)) if is_plain(host) => first.trim(),
        _ if scheme.is_empty() && !first.contains(';') => "HOST:PORT",
        _ => return None,
    };

    let pairs = list.split(',').filter_map(|option| option.split_once('='));
    let options: Parameters = pairs.map(|(name, value)| (name.trim(), value.trim())).collect();
    let has_option = COMMON_OPTIONS.split(' ').any(|name| options.get(name).is_some());
    // In a URL, the commas before an `@` can be part of the password.
    let is_login = !scheme.is_empty() && list.contains('@') && options.get("password").is_none();
    (has_option && !is_login).then(|| url(scheme, address, &options))
}

fn url(scheme: &str, address: &str, options: &Parameters) -> String {
    let uses_tls =
        scheme == "rediss" || options.get("ssl").is_some_and(|ssl| !ssl.eq_ignore_ascii_case("false"));
    let scheme = if uses_tls { "rediss" } else { "redis" };
    let login = match (options.get("user"), options.get("password")) {
        (Some(_), _) => "USER:***@",
        (None, Some(_)) => "default:***@",
        (None, None) => "",
    };
    let database: u32 = options.get("defaultDatabase").and_then(|number| number.parse().ok()).unwrap_or(0);
    format!("{scheme}://{login}{address}/{database}?stream=STREAM")
}
