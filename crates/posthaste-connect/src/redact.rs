//! Removes passwords from text that may quote a connection string.

use std::ops::Range;

use crate::keywords::split_value;
use crate::url::{contains_address, go_address_start, query_start};

/// Replaces the passwords of URLs, Go DSNs and `keyword=value` strings with `***`. Where the end of a password is
/// ambiguous, it removes too much rather than too little.
pub fn redact(text: &str) -> String {
    text.lines().map(redact_line).collect::<Vec<_>>().join("\n")
}

fn redact_line(line: &str) -> String {
    let mut secrets = in_urls(line);
    secrets.extend(in_go_dsn(line));
    let parameters = in_parameters(line, &secrets);
    secrets.extend(parameters);
    secrets.sort_by_key(|secret| secret.start);
    let (mut redacted, mut done) = (String::new(), 0);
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
    let (mut urls, mut offset) = (Vec::<Range<usize>>::new(), 0);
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
        let end = if contains_address(query) || !head.contains('/') { url } else { head }.rfind('@')?;
        let start = url[..end].find(':').filter(|colon| !url[..*colon].contains('/'))? + 1;
        Some(range.start + start..range.start + end)
    };
    urls.into_iter().filter_map(password).collect()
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
    let lowercase = line.to_ascii_lowercase();
    let query = line.find('?').unwrap_or(line.len());
    let mut secrets = Vec::<Range<usize>>::new();
    for (at, _) in line.match_indices('=') {
        let name = lowercase[..at].trim_end().trim_end_matches(['1', '2', '3']);
        let is_secret = ["password", "passwd", "pwd", "secret"].iter().any(|suffix| name.ends_with(suffix));
        if !is_secret || secrets.last().is_some_and(|secret| secret.contains(&at)) {
            continue;
        }
        let value = line[at + 1..].trim_start();
        let rest = if query < at && !value.starts_with('\'') {
            // An `&` that no `name=` follows is part of the password.
            let pieces =
                value.split('&').enumerate().take_while(|(n, piece)| *n == 0 || !piece.contains('='));
            value.len() + 1 - pieces.map(|(_, piece)| piece.len() + 1).sum::<usize>()
        } else if known.iter().any(|secret| secret.contains(&at)) {
            continue;
        } else {
            split_value(value).map_or(0, |(_, rest)| rest.len())
        };
        secrets.push(line.len() - value.len()..line.len() - rest);
    }
    secrets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_removed_from_messages() {
        for (text, expected) in [
            ("error: argument 'u:a b@unix(/s)/d' found", "error: argument 'u:***@unix(/s)/d' found"),
            ("u:a@/d", "u:***@/d"),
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
            "postgres://ann@/d?host=/run",
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
