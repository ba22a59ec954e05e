//! The syntax of subjects.

use posthaste_connect::Template;

/// The server closes the connection when a protocol line exceeds `max_control_line`, by default 4,096 bytes.
const MAX_SUBJECT_BYTES: usize = 2048;

/// Returns what is wrong with a subject, as the rest of a sentence.
pub(crate) fn check_subject(subject: &str) -> Result<(), &'static str> {
    if subject.len() > MAX_SUBJECT_BYTES {
        Err("is longer than 2048 bytes")
    } else if subject.contains(|c: char| c.is_whitespace() || c.is_control()) {
        Err("contains whitespace or a control character")
    } else if subject.contains(['*', '>']) {
        Err("contains a wildcard (* or >)")
    } else if subject.split('.').any(str::is_empty) {
        Err("has an empty token")
    } else {
        Ok(())
    }
}

/// A pattern that matches every subject of a template. A placeholder can stand for several tokens.
pub(crate) fn pattern_of(template: &Template) -> String {
    let marked = template.sample_with(">");
    let mut tokens: Vec<_> = marked.split('.').take_while(|token| !token.contains('>')).collect();
    if template.as_literal().is_none() {
        tokens.push(">");
    }
    tokens.join(".")
}

/// Whether any subject matches both patterns.
pub(crate) fn overlap(first: &str, second: &str) -> bool {
    let mut first = first.split('.');
    let mut second = second.split('.');
    loop {
        match (first.next(), second.next()) {
            (None, None) | (Some(">"), Some(_)) | (Some(_), Some(">")) => return true,
            (Some(left), Some(right)) if left == right || left == "*" || right == "*" => {}
            _ => return false,
        }
    }
}

/// A pattern for the subjects under which a stream's transform stores those of `pattern`. `None` if it leaves them
/// unchanged. An empty `source` matches every subject.
pub(crate) fn transformed(pattern: &str, source: &str, destination: &str) -> Option<String> {
    let source = if source.is_empty() { ">" } else { source };
    if destination.is_empty() || !overlap(pattern, source) {
        return None;
    }
    // Only some of its subjects may be transformed.
    if pattern.contains(['*', '>']) {
        return Some(">".to_owned());
    }

    let tokens: Vec<_> = pattern.split('.').collect();
    let pairs = source.split('.').zip(&tokens);
    let wildcards: Vec<_> = pairs.filter(|(wanted, _)| *wanted == "*").map(|(_, token)| *token).collect();

    let mut result = Vec::new();
    for token in destination.split('.') {
        let function = token.replace(' ', "").to_ascii_lowercase();
        if let Some(value) = wildcard_index(&function).and_then(|index| wildcards.get(index)) {
            result.push(*value);
        } else if token == ">" {
            result.extend(tokens.iter().skip(source.matches('.').count()));
        } else if function.starts_with("{{partition(") {
            result.push("*");
        } else if function.starts_with("{{") {
            // Other functions can give several tokens.
            result.push(">");
            break;
        } else {
            result.push(token);
        }
    }
    Some(result.join("."))
}

/// The index, from 0, of the wildcard that `$1` or `{{wildcard(1)}}` stands for.
fn wildcard_index(token: &str) -> Option<usize> {
    let number =
        token.strip_prefix('$').or_else(|| token.strip_prefix("{{wildcard(")?.strip_suffix(")}}"))?;
    number.parse::<usize>().ok()?.checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transform_gives_a_pattern_for_the_stored_subject() {
        for (source, destination, expected) in [
            ("other.>", "new.>", None),
            ("", "new.>", Some("new.a.b.c")),
            ("a.>", "new.>", Some("new.b.c")),
            ("a.*.*", "new.{{ Wildcard(2) }}.$1", Some("new.c.b")),
            ("a.*.c", "new.{{partition(4,1)}}.end", Some("new.*.end")),
            ("a.*.c", "new.{{split(1,-)}}.end", Some("new.>")),
        ] {
            assert_eq!(transformed("a.b.c", source, destination).as_deref(), expected, "{destination}");
        }
    }
}
