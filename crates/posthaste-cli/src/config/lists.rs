//! Lists in variables and options. They are separated by commas, or written as in the configuration file.

use posthaste::internal::quotes::{QUOTES, unquote};
use toml::de::DeValue;

/// It quotes nothing, because a list can contain secrets.
const MALFORMED: &str = r#"the list has misplaced brackets, quotes or commas; write a,b or ["a", "b"]"#;

/// Converts a list in the file's syntax to items that are separated by commas. Any other text stays as it is.
pub(super) fn normalize(text: &str) -> Result<String, &'static str> {
    // An env file can leave quotes around the whole list.
    let unquoted = unquote(text);
    let list = if unquoted.starts_with('[') { unquoted } else { text };
    // A copied line has its key before the list, and can have a comment after it.
    let before_comment = list.split(" #").next().unwrap_or(list);
    let has_key = list.contains("= [") || list.contains("=[\"");
    if !has_key && (!before_comment.split(',').any(has_list_syntax) || are_patterns(list)) {
        return Ok(text.to_owned());
    }

    let items = toml_items(list).or_else(|| bare_items(list)).ok_or(MALFORMED)?;
    Ok(items.join(","))
}

/// Whether any quotes in the text belong to SQL names, as in `"Shop".outbox`, and not to a list.
pub(super) fn are_sql_names(text: &str) -> bool {
    let is_name = |part: &str| !unquote(part).contains(is_quote) && !part.contains(['[', ']']);
    text.split([',', '.']).all(is_name) && toml_items(text).is_none()
}

/// Whether the brackets have no partners, and belong to patterns whose wildcard stands for the partner, as in `[Order*`.
fn are_patterns(text: &str) -> bool {
    let is_unpaired = text.contains('[') != text.contains(']');
    let is_pattern = |item: &str| !item.trim().is_empty() && (item.contains('*') || !has_list_syntax(item));
    is_unpaired && !text.contains(is_quote) && text.split(',').all(is_pattern)
}

/// Whether an item has a list's quote or bracket at one end. The event type `[Order] Paid` has neither.
fn has_list_syntax(item: &str) -> bool {
    let item = item.trim();
    let is_quoted = item.trim_start_matches('[').trim_start().starts_with(is_quote);
    let opens = item.starts_with('[') && (item.ends_with(']') || !item.contains(']'));
    let closes = item.ends_with(']') && !item.contains('[');
    is_quoted || opens || closes
}

fn is_quote(character: char) -> bool {
    QUOTES.iter().any(|&(open, close)| character == open || character == close)
}

/// Parses an array, its items without the brackets, or the arrays of a repeated option. A comment may follow.
fn toml_items(list: &str) -> Option<Vec<String>> {
    let array = format!("[{list}\n]");
    flatten(DeValue::parse(&array).ok()?.get_ref())
}

fn flatten(value: &DeValue<'_>) -> Option<Vec<String>> {
    match value {
        DeValue::String(text) => Some(vec![text.to_string()]),
        DeValue::Integer(number) if number.radix() == 10 => Some(vec![number.as_str().to_owned()]),
        DeValue::Array(array) => {
            let nested: Option<Vec<_>> = array.iter().map(|item| flatten(item.get_ref())).collect();
            Some(nested?.concat())
        }
        _ => None,
    }
}

/// Parses `[a, b]`, which remains after a shell has removed the quotes.
fn bare_items(list: &str) -> Option<Vec<String>> {
    let inside = list.strip_prefix('[')?.strip_suffix(']')?;
    let is_plain = |item: &str| !item.contains(is_quote) && !item.contains(['[', ']', '\n']);

    let items = inside.split(',').map(unquote).filter(|item| !item.is_empty());
    items.map(|item| is_plain(item).then(|| item.to_owned())).collect()
}
