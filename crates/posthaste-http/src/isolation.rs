//! Tells a message that the receiver keeps refusing from an outage, so that it delays only its own key.

use std::collections::HashMap;
use std::time::Duration;

use posthaste::{FailureClass, MessageId, PublishError};

/// High enough that a receiver with random errors rarely isolates a message.
const REPEATS_TO_ISOLATE: u32 = 8;
const MAX_BACKOFF: Duration = Duration::from_mins(1);
const MAX_SUSPECTS: usize = 16_384;

#[derive(Default)]
pub(crate) struct Isolation {
    /// Accepted requests minus those that looked like an outage.
    balance: i64,
    suspects: HashMap<MessageId, Suspect>,
}

struct Suspect {
    /// The balance after its last failure.
    balance: i64,
    /// How many times in a row it failed again although most requests in between were accepted.
    repeats: u32,
}

impl Isolation {
    /// Records the result of a request and returns the result for the relay.
    pub(crate) fn classify(
        &mut self,
        id: MessageId,
        result: Result<(), PublishError>,
    ) -> Result<(), PublishError> {
        let earlier = self.suspects.remove(&id);
        let Err(error) = result else {
            self.balance += 1;
            return Ok(());
        };
        let retry_after = match error.class() {
            FailureClass::Unavailable => None,
            FailureClass::Throttled { retry_after } => retry_after,
            _ => return Err(error),
        };
        let repeats = earlier
            .filter(|suspect| suspect.balance < self.balance || suspect.repeats >= REPEATS_TO_ISOLATE)
            .map_or(0, |suspect| suspect.repeats.saturating_add(1));
        self.balance -= 1;
        if self.suspects.len() >= MAX_SUSPECTS {
            self.suspects.clear();
        }
        self.suspects.insert(id, Suspect { balance: self.balance, repeats });
        let Some(doublings) = repeats.checked_sub(REPEATS_TO_ISOLATE) else { return Err(error) };
        let backoff = Duration::from_secs(2_u64.saturating_pow(doublings)).min(MAX_BACKOFF);
        Err(PublishError::backpressure(
            backoff.max(retry_after.unwrap_or_default()),
            error.reason().to_owned(),
        ))
    }
}
