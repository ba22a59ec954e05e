//! How the commands present failed messages and their errors.

use posthaste::internal::error_body;
use posthaste::ops::FailureGroup;
use serde::Serialize;

use crate::failure::diagnostic;
use crate::output::timestamp;

#[derive(Serialize)]
pub(super) struct GroupJson<'a> {
    event_type: &'a str,
    error: &'a str,
    other_errors: usize,
    count: u64,
    capped: bool,
    first_at: String,
    last_at: String,
    example_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    destination: Option<&'a str>,
}

impl<'a> GroupJson<'a> {
    /// `capped` says that the count is a lower bound.
    pub(super) fn new(group: &'a FailureGroup, capped: bool) -> Self {
        Self {
            event_type: &group.event_type,
            error: &group.error,
            other_errors: group.other_errors,
            count: group.count,
            capped,
            first_at: timestamp(group.first_at),
            last_at: timestamp(group.last_at),
            example_id: group.example.to_string(),
            destination: group.destination.as_deref(),
        }
    }
}

/// Names `keep_error_body`, if one of the errors is only an HTTP status.
pub(super) fn suggest_error_body(errors: impl IntoIterator<Item = impl AsRef<str>>) {
    if let Some(advice) = error_body::advice(errors) {
        diagnostic("hint", advice);
    }
}
