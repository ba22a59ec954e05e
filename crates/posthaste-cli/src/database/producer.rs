//! The parts of `posthaste enqueue` that all databases share.

use std::time::Duration;

use async_trait::async_trait;
use posthaste::driver::DriverError;
use posthaste::{Error, ErrorKind, Message, Receipt, Rules};

use crate::failure::Failure;
use crate::ndjson::Input;

const CHUNK_MESSAGES: usize = 1_000;

/// Enqueues the messages of `posthaste enqueue`.
#[async_trait]
pub(crate) trait Producer: Send + Sync {
    /// Enqueues messages in one transaction, and counts them in `tally`. After an error, which names the message's input
    /// line, nothing is enqueued.
    async fn enqueue_all(
        &self,
        inputs: &mut Inputs<'_>,
        rules: &Rules,
        tally: &mut Tally,
    ) -> Result<(), Failure>;
}

/// A stream of parsed messages.
pub(crate) type Inputs<'a> = dyn Iterator<Item = Result<Input, Failure>> + Send + 'a;

/// The timeout and error classification for the calls of one database driver.
pub(super) struct Driver {
    pub(super) timeout: Duration,
    pub(super) classify: fn(&str, &str, DriverError) -> Error,
}

impl Driver {
    /// Runs a call of the driver.
    pub(super) async fn call<T, E: Into<DriverError>>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        self.with_timeout(call).await?.map_err(|error| {
            redacted_failure(&(self.classify)(
                "the messages cannot be written",
                "the producer's privileges",
                error.into(),
            ))
        })
    }

    /// Runs a commit, whose outcome is unknown if it fails.
    pub(super) async fn commit<E: Into<DriverError>>(
        &self,
        commit: impl Future<Output = Result<(), E>>,
    ) -> Result<(), Failure> {
        self.call(commit).await.map_err(|failure| {
            failure.hint("if the connection was lost, the commit may have succeeded; check before retrying")
        })
    }

    pub(super) async fn with_timeout<T>(&self, call: impl Future<Output = T>) -> Result<T, Error> {
        tokio::time::timeout(self.timeout, call).await.map_err(|_elapsed| {
            Error::new(
                ErrorKind::Unavailable,
                "the messages cannot be written: the database did not answer in time",
            )
        })
    }
}

/// Messages that are sent together, with their input lines.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) messages: Vec<Message>,
    pub(super) lines: Vec<Option<u64>>,
}

impl Chunk {
    /// Reads messages until their payloads reach `max_bytes`. Returns `None` at the end of the input.
    pub(super) fn take(inputs: &mut Inputs<'_>, max_bytes: usize) -> Result<Option<Self>, Failure> {
        let mut chunk = Self::default();
        let mut bytes = 0;
        while chunk.messages.len() < CHUNK_MESSAGES && bytes < max_bytes {
            let Some(input) = inputs.next() else { break };
            let Input { message, line } = input?;
            bytes += message.payload_bytes().map_or(0, bytes::Bytes::len);
            chunk.messages.push(message);
            chunk.lines.push(line);
        }
        Ok((!chunk.messages.is_empty()).then_some(chunk))
    }
}

/// Counts the messages of a transaction, and decides whether a duplicate ends it.
pub(crate) struct Tally {
    skip_duplicates: bool,
    pub(crate) enqueued: usize,
    pub(crate) skipped: usize,
}

impl Tally {
    pub(crate) fn new(skip_duplicates: bool) -> Self {
        Self { skip_duplicates, enqueued: 0, skipped: 0 }
    }

    /// Records the result for one message. After an error, the caller must roll back.
    pub(super) fn record(
        &mut self,
        result: Result<Receipt, Error>,
        line: Option<u64>,
    ) -> Result<(), Failure> {
        match result {
            Ok(_) => self.enqueued += 1,
            Err(error) if is_duplicate(&error) && self.skip_duplicates => self.skipped += 1,
            Err(error) if is_duplicate(&error) && line.is_some() => {
                return Err(Failure::failed(format!("{error}; nothing was enqueued"))
                    .at_line(line)
                    .hint("remove the line, or pass --skip-duplicates to enqueue the other messages"));
            }
            Err(error) => return Err(redacted_failure(&error).at_line(line)),
        }
        Ok(())
    }
}

/// The failure for a producer's error, without its source: the server's text can quote the message.
pub(super) fn redacted_failure(error: &Error) -> Failure {
    Error::new(error.kind(), error.to_string()).into()
}

fn is_duplicate(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::DuplicateKey | ErrorKind::DuplicateId)
}

/// Whether a chunk failed because of one of its messages, so that sending them one by one will identify it.
pub(super) fn is_message_error(error: &Error) -> bool {
    is_duplicate(error) || matches!(error.kind(), ErrorKind::InvalidMessage | ErrorKind::PayloadTooLarge)
}
