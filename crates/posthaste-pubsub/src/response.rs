//! Maps responses to failure classes. A reason never quotes a response's text, which can contain parts of the payload.

use posthaste::{FailureScope, PublishError};
use serde_json::Value;

pub(crate) struct Response {
    pub(crate) status: u16,
    /// Null unless it is JSON.
    pub(crate) body: Value,
}

impl Response {
    /// Whether the credentials are valid, but lack an IAM permission.
    pub(crate) fn is_denied(&self) -> bool {
        self.status == 403 && self.body["error"].is_object() && self.forbidden_project().is_none()
    }

    /// The causes of a 403 that affect every request.
    fn forbidden_project(&self) -> Option<&'static str> {
        self.body["error"]["details"].as_array()?.iter().find_map(|detail| {
            match detail["reason"].as_str()? {
                "SERVICE_DISABLED" => Some("the Pub/Sub API is not enabled in the project"),
                "BILLING_DISABLED" => Some("billing is disabled in the project"),
                "ACCESS_TOKEN_SCOPE_INSUFFICIENT" => Some("the access token lacks the Pub/Sub scope"),
                "CONSUMER_INVALID" | "USER_PROJECT_DENIED" => {
                    Some("the project or quota project cannot be used")
                }
                _ => None,
            }
        })
    }

    /// The error for any response but the expected one.
    pub(crate) fn failure(&self, topic: &str) -> PublishError {
        let error = &self.body["error"];
        let text = error["message"].as_str().unwrap_or_default().to_lowercase();
        let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        let reason = |cause: &str| format!("Pub/Sub topic {topic}: {cause} (HTTP {})", self.status);
        let outage = |cause| PublishError::unavailable(reason(cause));
        let refused = |cause| PublishError::failed(reason(cause)).with_scope(FailureScope::Unknown);
        let too_large = || PublishError::rejected(reason("the message is too large"));
        match self.status {
            429 => PublishError::throttled(None, reason("throttled")).with_scope(FailureScope::Target),
            401 => outage("the credentials are missing, invalid or expired"),
            403 => outage(self.forbidden_project().unwrap_or("permission is denied")),
            404 => outage("it does not exist"),
            413 => too_large(),
            400 if error["status"] == "FAILED_PRECONDITION" => outage(
                "a precondition failed; check its KMS key, its schema and the regions of its storage policy",
            ),
            // INVALID_ARGUMENT covers both the message and the configuration, and only the text tells which.
            400 if mentions(&["schema validation", "invalid data in message"]) => {
                refused("the message does not match its schema")
            }
            400 if mentions(&["resource name", "[topics] name", "topic name"]) => {
                outage("its name is refused")
            }
            400 if mentions(&["too large", "size exceeds"]) => too_large(),
            400 if error.is_object() => refused("an argument is refused"),
            500.. => outage("the service failed"),
            _ => outage("unexpected response; check the endpoint"),
        }
    }
}
