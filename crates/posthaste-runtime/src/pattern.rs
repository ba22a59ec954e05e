//! The patterns of `--outboxes`: `[SCHEMA.]TABLE` with the wildcards `*` and `?`.

use posthaste::{Error, ErrorKind};
use wildmatch::WildMatch;

const MAX_BYTES: usize = 256;
/// Side tables of an outbox with a long name share at least this many bytes with it.
const SHARED_PREFIX_BYTES: usize = 32;

#[derive(Debug, Clone)]
pub struct Pattern {
    text: String,
    /// `None` selects the default schema.
    schema: Option<WildMatch>,
    table: WildMatch,
}

impl Pattern {
    /// Parses a pattern. SQLite has no schemas and ignores case, so a dot is part of the table name there.
    ///
    /// # Errors
    ///
    /// Fails if the text is too long, or is not of the form `table` or `schema.table`.
    pub fn parse(text: &str, has_schemas: bool) -> Result<Self, Error> {
        let parts: Vec<_> = if has_schemas { text.split('.').collect() } else { vec![text] };
        let problem = match parts.as_slice() {
            _ if text.len() > MAX_BYTES => "is longer than 256 bytes",
            _ if text.contains(char::is_control) => "contains a control character",
            _ if parts.contains(&"") => "has an empty part",
            [_, _, _, ..] => "has more than two parts",
            _ if !has_schemas => {
                return Ok(Self {
                    text: text.into(),
                    schema: None,
                    table: WildMatch::new_case_insensitive(text),
                });
            }
            _ => {
                let mut parts = parts.iter().rev().map(|part| WildMatch::new(unquoted(part)));
                let table = parts.next().unwrap_or_default();
                return Ok(Self { text: text.into(), schema: parts.next(), table });
            }
        };
        Err(Error::new(ErrorKind::InvalidInput, format!("the outbox pattern {text:?} {problem}")))
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn has_schema(&self) -> bool {
        self.schema.is_some()
    }

    /// The table's name, if it has no wildcard.
    pub(crate) fn literal_table(&self) -> Option<String> {
        Some(self.table.pattern()).filter(|table| !table.contains(['*', '?']))
    }

    pub(crate) fn matches_schema(&self, schema: &str, default_schema: &str) -> bool {
        self.schema.as_ref().map_or(schema == default_schema, |pattern| pattern.matches(schema))
    }

    pub(crate) fn matches_table(&self, table: &str) -> bool {
        self.table.matches(table)
    }

    /// Whether an outbox with this name would match, as far as can be told without the database.
    pub fn matches_name(&self, name: &str) -> bool {
        match (&self.schema, name.split_once('.')) {
            (Some(pattern), Some((schema, table))) => pattern.matches(schema) && self.matches_table(table),
            (Some(_), None) => false,
            (None, _) => self.matches_table(name),
        }
    }
}

/// Removes the quotes that SQL would need around a name.
fn unquoted(part: &str) -> &str {
    let inner = ['"', '`'].iter().find_map(|quote| part.strip_prefix(*quote)?.strip_suffix(*quote));
    inner.unwrap_or(part)
}

/// Regular expressions for schemas and tables, with which the server narrows its catalog. They accept at least every
/// match, and the side tables of every match of a wildcard.
pub fn catalog_filters(patterns: &[Pattern]) -> (String, String) {
    let schemas =
        patterns.iter().filter_map(|it| it.schema.as_ref()).map(|schema| filter(&schema.pattern(), false));
    let tables = patterns.iter().map(|it| filter(&it.table.pattern(), it.literal_table().is_none()));
    let any = |filters: Vec<String>| if filters.is_empty() { "^$".to_owned() } else { filters.join("|") };
    (any(schemas.collect()), any(tables.collect()))
}

/// Converts one part of a pattern to a regular expression. Only the leading characters that need no escaping in any
/// dialect are compared.
fn filter(pattern: &str, with_side_tables: bool) -> String {
    let is_plain = |character: &char| character.is_ascii_alphanumeric() || "_-".contains(*character);
    let prefix: String = pattern.chars().take_while(is_plain).take(SHARED_PREFIX_BYTES).collect();
    format!("^{prefix}{}", if prefix == pattern && !with_side_tables { "$" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_asterisks_and_question_marks_are_wildcards() {
        let cases = [
            ("tenant_*.outbox", "tenant_a.outbox", true),
            ("tenant_*.outbox", "tenantXa.outbox", false),
            ("tenant_*.outbox", "Tenant_a.outbox", false),
            ("tenant_*.outbox", "tenant_a.outbox_lane", false),
            ("t%.outbox", "tenant.outbox", false),
            ("t?.outbox", "t1.outbox", true),
            ("t?.outbox", "t12.outbox", false),
            ("\"Shop-*\".outbox", "Shop-1.outbox", true),
            ("*.outbox", "outbox", false),
        ];
        for (pattern, name, expected) in cases {
            assert_eq!(
                Pattern::parse(pattern, true).unwrap().matches_name(name),
                expected,
                "{pattern} {name}"
            );
        }
    }

    #[test]
    fn malformed_patterns_are_rejected() {
        for text in [".outbox", "a.", "a.b.c", "a\nb", &"*".repeat(257)] {
            assert!(Pattern::parse(text, true).is_err(), "{text}");
        }
    }

    #[test]
    fn catalog_filters_contain_no_special_characters_from_a_pattern() {
        let patterns = ["tenant_*.outbox", "a(b.ev*", "x|y"].map(|text| Pattern::parse(text, true).unwrap());
        assert_eq!(catalog_filters(&patterns), ("^tenant_|^a".to_owned(), "^outbox$|^ev|^x".to_owned()));
    }
}
