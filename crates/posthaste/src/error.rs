//! The error type of the public API.

use std::error::Error as StdError;
use std::fmt;

/// A boxed error of any kind.
pub type BoxError = Box<dyn StdError + Send + Sync>;

/// The category of an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The message failed validation: for example, an empty event type, an overlong name or invalid JSON.
    InvalidMessage,
    /// The payload exceeds the size limit.
    PayloadTooLarge,
    /// A message with this idempotency key was already enqueued. The transaction remains usable.
    DuplicateKey,
    /// A message with this id already exists. The transaction remains usable.
    DuplicateId,
    /// A setting or argument is invalid, such as a zero duration or a malformed table name.
    InvalidInput,
    /// The tables are missing or out of date. Run `posthaste migrate`.
    NotMigrated,
    /// The schema is newer than this program supports. Upgrade the program.
    SchemaTooNew,
    /// A table with that name exists but is not a Posthaste outbox. Choose another name.
    ForeignTable,
    /// The user lacks the required privileges.
    PermissionDenied,
    /// The database is read-only, for example a read-only file or a standby server.
    ReadOnly,
    /// The database is unreachable, or a lock or statement timed out. The operation can be retried.
    Unavailable,
    /// A serialization failure or deadlock occurred. Retry the whole transaction.
    Conflict,
    /// Any other database error.
    Database,
}

/// An error from an outbox operation.
///
/// Its message never contains a payload or a password. The driver's error is its [`source`](StdError::source). A server's
/// error can quote a row, so stores omit it. Errors of [`Outbox`](crate::Outbox) and [`Inbox`](crate::Inbox) keep it.
pub struct Error(Box<Inner>);

struct Inner {
    kind: ErrorKind,
    message: String,
    source: Option<BoxError>,
}

impl Error {
    /// Creates an error. The message should name the cause and, if possible, the remedy.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Box::new(Inner { kind, message: message.into(), source: None }))
    }

    /// Adds the error that caused this one.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<BoxError>) -> Self {
        self.0.source = Some(source.into());
        self
    }

    /// Returns the error's category.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    pub(crate) fn invalid_input(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidInput, message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Error")
            .field("kind", &self.0.kind)
            .field("message", &self.0.message)
            .field("source", &self.0.source)
            .finish()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_deref().map(|source| source as &(dyn StdError + 'static))
    }
}
