//! The parts of `posthaste enqueue` that all databases share.

use posthaste::{Error, ErrorKind, Message, Receipt};

use super::Inputs;
use crate::failure::Failure;
use crate::ndjson::Input;

const CHUNK_MESSAGES: usize = 1_000;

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
