//! Removes passwords and tokens from text that may quote a connection string.

use std::ops::Range;

use crate::keywords::split_value;
use crate::url::{contains_address, go_address_start, query_start, split_port, split_scheme};

const HTTP_SCHEMES: &str = "http https";
/// Schemes in which a user name without a password is a token.
const TOKEN_SCHEMES: &str = "nats tls redis rediss valkey valkeys";
const SECRET_SUFFIXES: &str = "password passwd pwd pass passphrase secret token apikey api_key api-key authorization \
    signature sig seed nkey jwt assertion credentials creds .pem jaas.config oauthbearer.config \
    accesskey access_key access-key proxy";

/// Replaces the secrets in URLs, Go DSNs and `keyword=value` strings with `***`. Where the end of a secret is
/// ambiguous, it removes too much rather than too little.
pub fn redact(text: &str) -> String {
    text.lines().map(redact_line).collect::<Vec<_>>().join("\n")
}

/// As [`redact`], for text that is exactly one URL. A webhook URL is often a credential itself, so this also replaces
/// its query values and any path segment that looks like a token.
pub fn redact_url(url: &str) -> String {
    const MIN_TOKEN_BYTES: usize = 16;
    // A password can continue on the next line.
    let url = if url.contains('\n') { redact(&redact_line(url)) } else { redact(url) };
    let Some((scheme, rest)) = url.split_once("://").filter(|(scheme, _)| has_suffix(scheme, HTTP_SCHEMES))
    else {
        return url;
    };
    let (location, query) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
    let is_token = |segment: &str| {
        segment.len() >= MIN_TOKEN_BYTES
            && segment.contains(|c: char| c.is_ascii_digit() || c.is_ascii_uppercase())
    };
    let segments =
        location.split('/').enumerate().map(|(n, it)| if n > 0 && is_token(it) { "***" } else { it });
    let pairs =
        query.get(1..).unwrap_or_default().split_terminator('&').map(|pair| match pair.split_once('=') {
            Some((name, _)) if !is_token(name) => format!("{name}=***"),
            _ => "***".to_owned(),
        });
    let location = segments.collect::<Vec<_>>().join("/");
    let pairs = pairs.collect::<Vec<_>>().join("&");
    format!("{scheme}://{location}{}{pairs}", query.get(..1).unwrap_or_default())
}

/// Whether the name of a parameter or property suggests that its value is a secret.
pub fn is_secret_name(name: &str) -> bool {
    has_suffix(name.trim_end_matches(['1', '2', '3']), SECRET_SUFFIXES)
}

/// Whether the text ends with one of a space-separated list, regardless of case.
fn has_suffix(text: &str, suffixes: &str) -> bool {
    suffixes.split(' ').any(|suffix| {
        text.as_bytes()[text.len().saturating_sub(suffix.len())..].eq_ignore_ascii_case(suffix.as_bytes())
    })
}

fn redact_line(line: &str) -> String {
    let mut secrets = in_urls(line);
    secrets.extend(in_go_dsn(line));
    let parameters = in_parameters(line, &secrets);
    secrets.extend(parameters);
    secrets.sort_by_key(|secret| secret.start);
    let mut redacted = String::new();
    let mut done = 0;
    for secret in secrets {
        if secret.start > done {
            redacted.extend([&line[done..secret.start], "***"]);
        }
        done = done.max(secret.end);
    }
    redacted + &line[done..]
}

/// `scheme://user:password@host`. A password may contain spaces, so a URL extends to the word that begins the next one.
fn in_urls(line: &str) -> Vec<Range<usize>> {
    let mut urls = Vec::<Range<usize>>::new();
    let mut offset = 0;
    for word in line.split_inclusive(' ') {
        if let Some(at) = word.find("://") {
            if let Some(previous) = urls.last_mut() {
                previous.end = offset;
            }
            urls.push(offset + at + 3..line.len());
        }
        offset += word.len();
    }
    let password = |range: Range<usize>| {
        let url = &line[range.clone()];
        let (head, query) = url.split_at(query_start(url));
        let continues =
            contains_address(query) || !head.contains('/') || is_url_list(&line[..range.start], query);
        let end = if continues { url } else { head }.rfind('@')?;
        let scheme = &line[..range.start - "://".len()];
        let user = url[..end].split(':').next()?;
        if has_suffix(scheme, HTTP_SCHEMES) {
            // Either the user name or the password may be the secret, and the path may contain `@`.
            let authority = url.split(['/', '?']).next()?;
            let end = authority.rfind('@').or_else(|| split_port(authority).is_none().then_some(end))?;
            return Some(range.start..range.start + end);
        }
        let start = match user.len() + 1 {
            // In a list of URLs, the first colon can come after the first token.
            start if (start >= end || user.contains('@')) && has_suffix(scheme, TOKEN_SCHEMES) => 0,
            start if start > end || user.contains('/') => return None,
            start => start,
        };
        Some(range.start + start..range.start + end)
    };
    urls.into_iter().filter_map(password).collect()
}

/// Whether a query is followed by another URL with a login. `prefix` ends with the first URL's `scheme://`.
fn is_url_list(prefix: &str, query: &str) -> bool {
    let mut entries = query.split([',', ';', '\n', '\t']).skip(1).filter_map(split_scheme);
    entries.any(|(scheme, rest)| has_suffix(prefix, &format!("{scheme}://")) && rest.contains('@'))
}

/// `user:password@tcp(host)/database` and `user:password@/database`.
fn in_go_dsn(line: &str) -> Option<Range<usize>> {
    let end = go_address_start(line).and_then(|at| at.checked_sub(1)).or_else(|| line.rfind("@/"))?;
    let mut colons = line[..end].match_indices(':').map(|(at, _)| at + 1);
    let start = colons.find(|start| !line[*start..].starts_with(' '))?;
    let is_scheme = line[start..].starts_with("//") || line[..start].ends_with("sqlite:");
    (!is_scheme).then_some(start..end)
}

/// `password=…` and similar parameters. `known` are the passwords found so far.
fn in_parameters(line: &str, known: &[Range<usize>]) -> Vec<Range<usize>> {
    let query = line.find('?').unwrap_or(line.len());
    let mut secrets = Vec::<Range<usize>>::new();
    for (at, _) in line.match_indices('=') {
        let is_secret = is_secret_name(line[..at].trim_end());
        if !is_secret || secrets.last().is_some_and(|secret| secret.contains(&at)) {
            continue;
        }
        let value = line[at + 1..].trim_start();
        let is_known = || known.iter().any(|secret| secret.contains(&at));
        let rest = if follows_list_separator(&line[..at]) && !is_known() {
            0
        } else if query < at && !value.starts_with('\'') {
            // An `&` that no `name=` follows is part of the password.
            let pieces =
                value.split('&').enumerate().take_while(|(n, piece)| *n == 0 || !piece.contains('='));
            value.len() + 1 - pieces.map(|(_, piece)| piece.len() + 1).sum::<usize>()
        } else if is_known() {
            continue;
        } else if may_begin_list(value) {
            0
        } else {
            split_value(value).map_or(0, |(_, rest)| rest.len())
        };
        secrets.push(line.len() - value.len()..line.len() - rest);
    }
    secrets
}

/// Whether the name at the end of the text is in a list of .NET or ODBC settings. Their values can contain spaces and
/// have several kinds of quotes, so the secret may extend to the end of the line.
fn follows_list_separator(text: &str) -> bool {
    let before_name = text.trim_end().trim_end_matches(char::is_alphanumeric);
    before_name.trim_end().ends_with([';', ','])
}

/// Whether a value, with the rest of its line, can be the first of such a list.
fn may_begin_list(value: &str) -> bool {
    value.starts_with(['"', '{']) || value.split_once([';', ',']).is_some_and(|(_, rest)| rest.contains('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_removed_from_messages() {
        for (text, expected) in [
            ("error: argument 'u:a b@unix(/s)/d' found", "error: argument 'u:***@unix(/s)/d' found"),
            ("u:a@/d", "u:***@/d"),
            ("sqs://q?secret_access_key=a/b+c&region=r", "sqs://q?secret_access_key=***&region=r"),
            ("pubsub://p/t?proxy=http://u:a@h:1&region=r", "pubsub://p/t?proxy=***&region=r"),
            (r"host=h password = 'a \' b' user=u", "host=h password = *** user=u"),
            ("host=h password=a&b user=u", "host=h password=*** user=u"),
            ("jdbc:mysql://h:1/d?password=a'@ b&c&user=u", "jdbc:mysql://h:1/d?password=***&user=u"),
            ("from mysql://u:a@h/d to amqp://v:b@i", "from mysql://u:***@h/d to amqp://v:***@i"),
            ("postgres://u:a@b/c?d=e@h/d", "postgres://u:***@h/d"),
        ] {
            assert_eq!(redact(text), expected);
        }
    }

    #[test]
    fn text_without_a_password_is_unchanged() {
        for text in [
            "use sqlite:///a.db, postgres://user@host/database or mysql://user@host/database",
            "postgres://h:5432/d?user=ann@example",
            "error: root@tcp(h:1)/d",
            "sns://arn:aws:sns:eu-west-1:123456789012:events?endpoint=http://localhost:4566",
            "postgres://ann@/d?host=/run",
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
