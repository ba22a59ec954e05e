//! Maps errors to failure classes.
//!
//! A reason quotes an error's code, but never its text: that can contain parts of the payload, or the session token.

use std::error::Error;

use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::client::result::SdkError;
use aws_smithy_types::error::metadata::ProvideErrorMetadata;
use aws_smithy_types::error::operation::BuildError;
use posthaste::{FailureCause, FailureScope, PublishError};
use posthaste_connect::cloud::{is_word, network_cause};

use crate::http::ProxyFailure;

const EXPIRED: [&str; 3] = ["ExpiredToken", "RequestExpired", "TokenRefreshRequired"];
const NOT_ACCEPTED: [&str; 7] = [
    "InvalidClientTokenId",
    "UnrecognizedClient",
    "SignatureDoesNotMatch",
    "InvalidSignature",
    "InvalidSecurity",
    "IncompleteSignature",
    "InvalidToken",
];

/// A request that failed as a whole.
pub(crate) enum Failure {
    Refused(Refusal),
    Unreachable(String),
    UnexpectedResponse,
}

/// The service's error for a request or an entry.
pub(crate) struct Refusal {
    /// `None` for an entry.
    status: Option<u16>,
    is_sender_fault: bool,
    code: String,
    /// In lowercase.
    text: String,
}

impl Failure {
    /// Whether the credentials are valid, but lack a permission.
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self, Self::Refused(refusal) if matches!(refusal.name(), "AccessDenied" | "AuthorizationError"))
    }

    /// Whether the service does not accept the credentials at all.
    pub(crate) fn refuses_credentials(&self) -> bool {
        matches!(self, Self::Refused(refusal) if EXPIRED.contains(&refusal.name()) || NOT_ACCEPTED.contains(&refusal.name()))
    }

    /// Whether the service finds fault with the request, so that another role or account could succeed.
    pub(crate) fn is_client_error(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.is_sender_fault)
    }

    /// `subject` names the queue or topic.
    pub(crate) fn classify(&self, subject: &str) -> PublishError {
        match self {
            Self::Refused(refusal) => refusal.classify(subject),
            Self::Unreachable(cause) => {
                PublishError::unavailable(format!("{subject} is unreachable: {cause}"))
            }
            Self::UnexpectedResponse => {
                PublishError::unavailable(format!("{subject}: unexpected response; check the endpoint"))
            }
        }
    }
}

impl<E: ProvideErrorMetadata + Error + 'static> From<SdkError<E, HttpResponse>> for Failure {
    fn from(error: SdkError<E, HttpResponse>) -> Self {
        if let Some(cause) = ProxyFailure::find(&error) {
            return Self::Unreachable(cause.to_owned());
        }
        match error.raw_response().map(|response| response.status().as_u16()) {
            // Neither a network error nor a transient one, so the SDK could not address or sign the request.
            None if matches!(&error, SdkError::DispatchFailure(it) if it.is_other() && it.as_other().is_none()) =>
            {
                let hint = "check the credentials, AWS_ENDPOINT_URL (which needs a scheme) and AWS_USE_FIPS_ENDPOINT";
                Self::Unreachable(format!("{}; {hint}", network_cause(&error)))
            }
            None => Self::Unreachable(network_cause(&error)),
            Some(200..300) => Self::UnexpectedResponse,
            Some(status) => Self::Refused(Refusal {
                status: Some(status),
                ..Refusal::of_entry(error.code().unwrap_or_default(), error.message(), status < 500)
            }),
        }
    }
}

impl From<BuildError> for Failure {
    fn from(error: BuildError) -> Self {
        Self::Unreachable(format!("cannot build the request: {error}"))
    }
}

impl Refusal {
    pub(crate) fn of_entry(code: &str, text: Option<&str>, is_sender_fault: bool) -> Self {
        let code = if is_word(code, 80, ".#") { code } else { "" };
        Self {
            status: None,
            is_sender_fault,
            code: code.into(),
            text: text.unwrap_or_default().to_lowercase(),
        }
    }

    /// The code without the prefix and suffix, which depend on the service and the protocol.
    fn name(&self) -> &str {
        self.code.rsplit(['.', '#']).next().unwrap_or_default().trim_end_matches("Exception")
    }

    fn mentions(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.text.contains(phrase))
    }

    pub(crate) fn classify(&self, subject: &str) -> PublishError {
        let answer = match self.status {
            Some(status) if self.code.is_empty() => format!("HTTP {status}"),
            _ => self.code.clone(),
        };
        let reason = |cause: &str| format!("{subject}: {cause} ({answer})");
        let outage = |cause| PublishError::unavailable(reason(cause));
        let refused = |cause| PublishError::failed(reason(cause)).with_scope(FailureScope::Unknown);
        let too_large = || PublishError::rejected(reason("the message is too large"));
        // Other entries of the batch may have been accepted.
        let scope = if self.status.is_some() { FailureScope::Target } else { FailureScope::Unknown };
        match self.name() {
            name if name.contains("Throttl") || name.contains("Limit") || self.status == Some(429) => {
                PublishError::throttled(None, reason("throttled")).with_scope(scope)
            }
            _ if self.code.to_ascii_lowercase().contains("kms") => outage("its KMS key cannot be used"),
            // A data protection policy of SNS denies single messages, and may fail their whole request.
            name @ ("AccessDenied" | "AuthorizationError")
                if name != "AccessDenied" || self.status.is_none() =>
            {
                outage("access is denied").with_scope(FailureScope::Unknown).with_cause(FailureCause::Denied)
            }
            "AccessDenied" => outage("access is denied"),
            "QueueDoesNotExist" | "NonExistentQueue" | "NotFound" => {
                outage("it does not exist in this account and region, or is not accessible")
            }
            name if EXPIRED.contains(&name) => outage("the credentials have expired"),
            name if NOT_ACCEPTED.contains(&name) => {
                outage("the credentials or the signature are not accepted")
            }
            // Forbidden characters are encoded before sending, so the service may object to what every message gets.
            "InvalidMessageContents" => refused("the message has forbidden characters"),
            "BatchRequestTooLong" => too_large(),
            _ if self.status == Some(413) => too_large(),
            // These codes cover both the message and the configuration, and only the text tells which.
            "InvalidParameter"
            | "InvalidParameterValue"
            | "ParameterValueInvalid"
            | "MissingParameter"
            | "Validation"
            | "ValidationError" => {
                if self.mentions(&["groupid", "deduplication", "queue type", "topic type"]) {
                    outage(
                        "the message group or deduplication id is refused; a name must end in .fifo if and only if it is \
                         FIFO, and an emulator may not support message_group",
                    )
                } else if self.mentions(&["topicarn", "topic name", "queueurl", "queue name", "namespace"]) {
                    outage("its name or address is refused")
                } else if self.mentions(&["must be shorter", "too long"]) {
                    too_large()
                } else {
                    refused("a parameter is refused")
                }
            }
            _ if self.status.is_some() => outage("the request failed"),
            _ if self.is_sender_fault => {
                PublishError::failed(reason("the message is refused")).with_scope(scope)
            }
            _ => outage("the service failed to store the message").with_scope(scope),
        }
    }
}
