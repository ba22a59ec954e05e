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
