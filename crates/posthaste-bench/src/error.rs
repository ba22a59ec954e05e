//! The error type.

use std::fmt;

/// The reason why a benchmark has no result.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The options are invalid. Holds the message and an optional hint.
    InvalidInput(String, Option<&'static str>),
    /// The run failed or was interrupted, or its results are invalid. Holds the message and an optional hint.
    Failed(String, Option<&'static str>),
    /// The outbox, a store or a relay returned an error.
    Outbox(posthaste::Error),
}

impl Error {
    /// Creates a [`Failed`](Self::Failed) error without a hint.
    pub fn failed(message: impl fmt::Display) -> Self {
        Self::Failed(message.to_string(), None)
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::InvalidInput(message.into(), None)
    }

    pub(crate) fn query(error: impl fmt::Display) -> Self {
        Self::failed(format_args!("a benchmark query failed: {error}"))
    }

    pub(crate) fn file(path: &std::path::Path, error: impl fmt::Display) -> Self {
        Self::failed(format_args!("{}: {error}", path.display()))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidInput(message, _) | Self::Failed(message, _) => f.write_str(message),
            Self::Outbox(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        if let Self::Outbox(error) = self { error.source() } else { None }
    }
}

impl From<posthaste::Error> for Error {
    fn from(error: posthaste::Error) -> Self {
        Self::Outbox(error)
    }
}

/// Waits for all tasks, and returns their results or the first error.
pub(crate) async fn join_all<T: 'static, E: Into<Error> + 'static>(
    mut tasks: tokio::task::JoinSet<Result<T, E>>,
) -> Result<Vec<T>, Error> {
    let mut results = Vec::new();
    while let Some(joined) = tasks.join_next().await {
        results.push(joined.map_err(Error::failed)?.map_err(Into::into)?);
    }
    Ok(results)
}
