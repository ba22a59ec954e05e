//! Decides which parts of a refused string an error may repeat.

/// Whether an error may repeat a host, user or database name. Other characters suggest that the text was split wrongly, so
/// the value could include a password.
pub(super) fn is_plain(value: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || "-._".contains(c);
    (1..=253).contains(&value.len()) && value.chars().all(is_allowed)
}
