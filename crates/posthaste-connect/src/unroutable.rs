//! The failure class of a missing or forbidden topic, subject or stream.

use posthaste::{FailureScope, PublishError};

use crate::Template;

/// Classifies records whose topic, subject or stream is missing or forbidden.
///
/// If all records have the same target, the destination is unavailable. Otherwise only that target fails, and attempts
/// count after the relay's [grace period](posthaste::RelayBuilder::grace_period).
pub struct UnroutablePolicy {
    has_one_target: bool,
}

impl UnroutablePolicy {
    /// The policy for targets that are rendered from `template`.
    pub fn new(template: &Template) -> Self {
        Self { has_one_target: template.as_literal().is_some() }
    }

    /// The error for a record that could not be routed to its target.
    pub fn error(&self, reason: String) -> PublishError {
        if self.has_one_target {
            PublishError::unavailable(reason)
        } else {
            PublishError::failed(reason).with_scope(FailureScope::Target)
        }
    }
}
