//! The syntax of subjects.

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
