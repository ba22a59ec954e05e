//! Failure reasons. They are fixed strings, so they are safe to store and display.

use std::io;

use lapin::ErrorKind;
use posthaste::{FailureCause, FailureClass, PublishError};

/// A reason why the destination is unavailable.
#[derive(Debug, Clone)]
pub(crate) struct Fault {
    pub(crate) reason: &'static str,
    pub(crate) source: Option<lapin::Error>,
    /// Whether a message in flight may have caused it.
    pub(crate) caused_by_message: bool,
    is_timeout: bool,
}

impl Fault {
    pub(crate) const BLOCKED: Self = Self::new("blocked by the broker");
    pub(crate) const CLOSED: Self = Self::new("publisher is closed");
    pub(crate) const EXCHANGE_MISSING: Self = Self::new("exchange missing");
    pub(crate) const LOST: Self = Self::new("connection lost");
    pub(crate) const TIMEOUT: Self = Self {
        reason: "no answer from the broker",
        source: None,
        caused_by_message: false,
        is_timeout: true,
    };
    pub(crate) const NOT_CONNECTED: Self = Self::new("not connected");
    pub(crate) const ACCESS_REFUSED: Self = Self::new("access refused by the broker");
    pub(crate) const CHANNEL_CLOSED: Self = Self::new("channel closed");
    pub(crate) const DECLARATION_REFUSED: Self = Self::new("declaration refused");

    const fn new(reason: &'static str) -> Self {
        Self { reason, source: None, caused_by_message: false, is_timeout: false }
    }

    pub(crate) fn with_source(mut self, source: lapin::Error) -> Self {
        self.source = Some(source);
        self
    }

    /// The error for a record that did not cause the fault.
    pub(crate) fn unavailable(&self) -> PublishError {
        let error = PublishError::unavailable(self.reason);
        let error = if self.is_timeout { error.with_cause(FailureCause::Timeout) } else { error };
        match &self.source {
            Some(source) => error.with_source(source.clone()),
            None => error,
        }
    }

    /// Classifies a failure of the TCP connection or the TLS handshake.
    pub(crate) fn from_socket(error: io::Error) -> Self {
        let reason = match error.kind() {
            io::ErrorKind::ConnectionRefused => "connection refused",
            io::ErrorKind::TimedOut => return Self::TIMEOUT.with_source(error.into()),
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => "TLS handshake failed",
            _ => "cannot connect",
        };
        Self::new(reason).with_source(error.into())
    }

    /// Classifies a failure of the AMQP handshake.
    pub(crate) fn from_login(error: lapin::Error) -> Self {
        let reason = match reply_code(&error) {
            Some(403) => "login refused: user or password",
            Some(402 | 530) => "vhost missing or not allowed",
            Some(_) => "connection closed by the broker",
            None => "cannot connect",
        };
        Self::new(reason).with_source(error)
    }

    /// Classifies the end of an open connection.
    pub(crate) fn from_connection(error: lapin::Error) -> Self {
        let fault = match reply_code(&error) {
            // The broker's reply codes for a frame that it cannot process.
            Some(501 | 502 | 541) => {
                Self { caused_by_message: true, ..Self::new("connection closed because of a message") }
            }
            Some(_) => Self::new("connection closed by the broker"),
            None => Self::LOST,
        };
        fault.with_source(error)
    }
}

/// The failure class and reason for a message that made the broker close a channel or connection. Only a size is certain to
/// be the message's fault. The broker's version, a plugin or a proxy can cause the other refusals for every message.
pub(crate) fn classify_close(code: u16, cause: &lapin::Error) -> (FailureClass, &'static str) {
    const PRECONDITION_FAILED: &str = "refused by the broker: precondition failed (406)";
    match code {
        406 if concerns_size(cause) => (FailureClass::Rejected, PRECONDITION_FAILED),
        406 => (FailureClass::Failed, PRECONDITION_FAILED),
        403 => (FailureClass::Failed, "refused by the broker: access refused (403)"),
        501 | 502 => (FailureClass::Failed, "refused by the broker: frame or syntax error"),
        541 => (FailureClass::Failed, "refused by the broker: internal error (541)"),
        _ => (FailureClass::Failed, "refused by the broker"),
    }
}

/// Whether the message exceeds `max_message_size`, which has no code of its own.
fn concerns_size(error: &lapin::Error) -> bool {
    matches!(error.kind(), ErrorKind::ProtocolError(error) if error.get_message().as_str().contains("message size"))
}

/// The reply code with which the broker closed a channel or connection.
pub(crate) fn reply_code(error: &lapin::Error) -> Option<u16> {
    match error.kind() {
        ErrorKind::ProtocolError(error) => Some(error.get_id()),
        _ => None,
    }
}
