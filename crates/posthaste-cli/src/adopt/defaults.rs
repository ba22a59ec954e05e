//! The default of a column, from its expression in the catalog.

use crate::database::dialect::Dialect;

/// The value that a column gets if an INSERT omits it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum ColumnDefault {
    /// An SQL literal that can be compared with the column.
    Constant(String),
    Null,
    /// The column requires a value, or an expression computes one.
    #[default]
    Unknown,
}

impl ColumnDefault {
    /// `expression` is empty if the column declares no default.
    pub(super) fn parse(expression: &str, is_nullable: bool, dialect: Dialect) -> Self {
        let expression = expression.trim_start_matches(['(', ' ']);
        let (value, rest) = expression.split_at(value_length(expression, dialect));
        if !is_only_casts(rest) {
            return Self::Unknown;
        }

        if value.is_empty() || value.eq_ignore_ascii_case("null") {
            return if is_nullable { Self::Null } else { Self::Unknown };
        }
        literal(value, dialect).map_or(Self::Unknown, Self::Constant)
    }
}

/// The length of the word, number or string with which an expression begins. A string can have a prefix, as in `b'1'`.
fn value_length(expression: &str, dialect: Dialect) -> usize {
    let is_in_word =
        |character: char| character.is_alphanumeric() || ['_', '-', '+', '.'].contains(&character);
    let word = expression.find(|character| !is_in_word(character)).unwrap_or(expression.len());

    let mut characters = expression[word..].char_indices().peekable();
    let Some((_, quote)) = characters.next_if(|(_, character)| ['\'', '"'].contains(character)) else {
        return word;
    };
    while let Some((index, character)) = characters.next() {
        if character == '\\' && dialect == Dialect::MySql {
            characters.next();
        } else if character == quote && characters.next_if(|(_, next)| *next == quote).is_none() {
            return word + index + 1;
        }
    }
    word
}

/// Whether the text after a value only closes parentheses, or has PostgreSQL's casts.
fn is_only_casts(rest: &str) -> bool {
    let rest = rest.trim_start_matches([')', ' ']);
    let is_in_cast = |character: char| character.is_alphanumeric() || " _.,:\"()".contains(character);
    rest.is_empty() || rest.starts_with("::") && rest.chars().all(is_in_cast)
}

fn literal(value: &str, dialect: Dialect) -> Option<String> {
    let number = integer(value).map(|number| number.to_string());
    let is_number = number.is_some();
    let value = number.as_deref().unwrap_or(value);
    let is_boolean = ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word));
    match dialect {
        _ if value.starts_with('\'') => Some(value.to_owned()),
        // A string takes the type of the column.
        Dialect::Postgres => (is_number || is_boolean).then(|| dialect.literal(value)),
        _ if is_number || is_boolean => Some(value.to_owned()),
        Dialect::MySql if value.starts_with("b'") => Some(value.to_owned()),
        // The name of a character set can precede a string.
        Dialect::MySql => {
            value.find('\'').filter(|_| value.starts_with('_')).map(|at| value[at..].to_owned())
        }
        // SQLite takes a name for a string.
        Dialect::Sqlite => {
            let is_word = value.starts_with('"') || !value.contains(['\'', '-', '+', '.']);
            let is_name = is_word && !value.to_ascii_lowercase().starts_with("current_");
            is_name.then(|| dialect.literal(value.trim_matches('"')))
        }
    }
}

/// The value of an integer, which can be hexadecimal or have a fraction of zero.
fn integer(value: &str) -> Option<i64> {
    if let Some(digits) = value.strip_prefix("0x") {
        return i64::from_str_radix(digits, 16).ok();
    }
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    whole.parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::dialect::Dialect::{MySql, Postgres, Sqlite};

    #[test]
    fn a_constant_becomes_a_literal() {
        for (dialect, expression, expected) in [
            (Postgres, "'new'::character varying", "'new'"),
            (Postgres, "('it''s'::text)::\"My App\".status", "'it''s'"),
            (Postgres, r"'a\'::text", r"'a\'"),
            (Postgres, "'-1'::integer", "'-1'"),
            (Postgres, "(0)::smallint", "'0'"),
            (Postgres, "false", "'false'"),
            (MySql, r"'it\'s'", r"'it\'s'"),
            (MySql, "_utf8mb4'new'", "'new'"),
            (MySql, "b'0'", "b'0'"),
            (MySql, "-1", "-1"),
            (Sqlite, "('new')", "'new'"),
            (Sqlite, "\"new\"", "'new'"),
            (Sqlite, "pending", "'pending'"),
            (Sqlite, "FALSE", "FALSE"),
            (Sqlite, "''", "''"),
            (Sqlite, "+0", "0"),
            (Sqlite, "0x10", "16"),
            (MySql, "1.00", "1"),
            (Postgres, "0.0", "'0'"),
        ] {
            let expected = ColumnDefault::Constant(expected.to_owned());
            assert_eq!(ColumnDefault::parse(expression, true, dialect), expected, "{expression}");
        }
    }

    #[test]
    fn a_computed_default_is_unknown() {
        for (dialect, expression) in [
            (Postgres, "first_status()"),
            (Postgres, "('a'::text || 'b'::text)"),
            (Postgres, "CURRENT_USER"),
            (MySql, "concat('a','b')"),
            (MySql, "`other`"),
            (Sqlite, "1 + 1"),
            (Sqlite, "1+1"),
            (Sqlite, "CURRENT_TIMESTAMP"),
            (Sqlite, "'unclosed"),
        ] {
            assert_eq!(
                ColumnDefault::parse(expression, true, dialect),
                ColumnDefault::Unknown,
                "{expression}"
            );
        }
    }

    #[test]
    fn a_column_without_a_default_is_null_if_it_can_be() {
        for expression in ["", "NULL", "NULL::character varying"] {
            assert_eq!(ColumnDefault::parse(expression, true, Postgres), ColumnDefault::Null);
            assert_eq!(ColumnDefault::parse(expression, false, Postgres), ColumnDefault::Unknown);
        }
    }
}
