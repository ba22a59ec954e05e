//! Which headers can be attributes, and which always are because subscription filters use them.

use posthaste::Error;
use posthaste_connect::cloud::is_word;
use posthaste_connect::invalid;

/// A JSON object of the headers that are not attributes.
pub(crate) const OVERFLOW: &str = "x-outbox-headers";
/// SNS accepts more, but then silently drops the message for SQS subscriptions with raw delivery.
pub(crate) const MAX_ATTRIBUTES: usize = 10;
/// One attribute must remain for the headers that do not fit.
const MAX_NAMES: usize = MAX_ATTRIBUTES - 1;

/// Distinct header names. They are compared without regard to case.
#[derive(Debug, Clone, Default)]
pub(crate) struct AttributeHeaders(Vec<String>);

impl AttributeHeaders {
    pub(crate) fn new(names: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, Error> {
        let mut headers = Self::default();
        for name in names {
            let name = name.as_ref().trim();
            if name.is_empty() || headers.contains(name) {
                continue;
            }
            check(name)?;
            if headers.0.len() == MAX_NAMES {
                return Err(invalid(format!(
                    "attribute_headers can have at most {MAX_NAMES} names: a message has {MAX_ATTRIBUTES} attributes, and one \
                     holds the other headers"
                )));
            }
            headers.0.push(name.to_owned());
        }
        Ok(headers)
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|listed| listed.eq_ignore_ascii_case(name))
    }
}

fn check(name: &str) -> Result<(), Error> {
    if name.eq_ignore_ascii_case(OVERFLOW) {
        return Err(invalid(format!(
            "attribute_headers cannot name {OVERFLOW}, which holds the other headers"
        )));
    }
    if !is_attribute_name(name) {
        // The text is not quoted, because it may be a header with its value.
        return Err(invalid(
            "attribute_headers must be a list of names that AWS accepts for attributes: letters, digits, `_`, `-` and \
             single dots between them, not beginning with `AWS.` or `Amazon.`",
        ));
    }
    Ok(())
}

pub(crate) fn is_attribute_name(name: &str) -> bool {
    let is_reserved = name
        .split_once('.')
        .is_some_and(|(first, _)| first.eq_ignore_ascii_case("aws") || first.eq_ignore_ascii_case("amazon"));
    is_word(name, 256, "_-.") && !is_reserved && !name.split('.').any(str::is_empty)
}
