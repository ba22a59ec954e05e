//! How the commands present failed messages and their errors.

use posthaste::internal::error_advice;
use posthaste::ops::{Cause, FailureGroup, Finding};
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

/// Names the settings that can explain or prevent these errors.
pub(super) fn suggest_settings(errors: impl IntoIterator<Item = impl AsRef<str>>) {
    for advice in error_advice::advice(errors) {
        diagnostic("hint", advice);
    }
}

/// Removes the advice to retry while a destination is throttled, because any retry would also end that wait.
pub(super) fn withhold_retries<'a>(findings: impl IntoIterator<Item = &'a mut Finding>) {
    let findings: Vec<_> = findings.into_iter().collect();
    if findings.iter().any(|finding| finding.cause == Cause::Throttled) {
        let failed =
            findings.into_iter().filter(|it| [Cause::FailedMessages, Cause::Backoff].contains(&it.cause));
        failed.for_each(|finding| finding.commands.clear());
    }
}
