//! Which JSON values a branch returns exactly as they were written. Consumers receive a header's text, so it must not change.

use serde_json::Value;

/// MariaDB refuses a document of 32 levels, and a value is one level below the headers.
const MAX_CONTAINERS: usize = 30;
/// A decimal number of up to this many characters survives the conversion to a double.
const MAX_FLOAT_CHARS: usize = 16;

/// Whether the server returns a JSON value exactly as it was written. If that is uncertain, it returns `false`.
pub(super) fn is_verbatim(json: &str, is_mariadb: bool) -> bool {
    let is_shallow = json.matches(['[', '{']).count() <= MAX_CONTAINERS;
    let is_kept = |value: Value| is_mariadb || mysql_text(&value).is_some_and(|text| text == json);
    is_shallow && serde_json::from_str(json).is_ok_and(is_kept)
}

/// How MySQL prints a value, if that is certain.
fn mysql_text(value: &Value) -> Option<String> {
    match value {
        Value::Array(items) => {
            let texts: Option<Vec<_>> = items.iter().map(mysql_text).collect();
            Some(format!("[{}]", texts?.join(", ")))
        }
        Value::Object(object) => {
            let mut keys: Vec<_> = object.keys().map(String::as_str).collect();
            keys.sort_by_key(|key| (key.len(), *key));

            let member = |key: &str| Some(format!("{}: {}", Value::from(key), mysql_text(&object[key])?));
            let texts: Option<Vec<_>> = keys.into_iter().map(member).collect();
            Some(format!("{{{}}}", texts?.join(", ")))
        }
        Value::Number(number) if number.is_f64() => {
            Some(number.to_string()).filter(|text| text.len() <= MAX_FLOAT_CHARS && !text.contains('e'))
        }
        scalar => Some(scalar.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mysql_keeps_only_its_own_form() {
        for json in ["0", "null", "-1.5", "[null, 30]", r#"{"z": "é", "aa": {}}"#] {
            assert!(is_verbatim(json, false), "{json}");
        }
        for json in ["12.50", "1e3", "123456789012345678901", "[1,2]", r#"{"aa": 1, "z": 2}"#] {
            assert!(!is_verbatim(json, false) && is_verbatim(json, true), "{json}");
        }
    }
}
