//! The syntax of libpq's `keyword=value` connection strings.

use crate::url::is_name;

/// Splits off the first keyword and its `=`.
pub(crate) fn split_keyword(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = text.split_once('=')?;
    is_name(name.trim()).then(|| (name.trim(), rest.trim_start()))
}

/// Splits off one value, and removes its quotes and escapes. `None` if a quote is not closed.
pub(crate) fn split_value(text: &str) -> Option<(String, &str)> {
    let quoted = text.starts_with('\'');
    let mut chars = text[usize::from(quoted)..].chars();
    let mut value = String::new();
    loop {
        let rest = chars.as_str();
        match chars.next() {
            None => return (!quoted).then_some((value, rest)),
            Some('\\') => value.extend(chars.next()),
            Some('\'') if quoted => return Some((value, chars.as_str())),
            Some(c) if c.is_whitespace() && !quoted => return Some((value, rest)),
            Some(c) => value.push(c),
        }
    }
}
