//! The size limit of a batch, which follows the receiver's 413 responses.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::MessageId;
use tokio::time::Instant;

/// How long a refusal lowers the limit. The receiver's own limit may be raised at any time.
const MEMORY: Duration = Duration::from_mins(5);

pub(crate) struct BodyLimit {
    configured: usize,
    /// From the largest to the smallest.
    refusals: Mutex<Vec<Refusal>>,
}

struct Refusal {
    bytes: usize,
    messages: Vec<MessageId>,
    at: Instant,
}

impl BodyLimit {
    pub(crate) fn new(configured: usize) -> Self {
        Self { configured, refusals: Mutex::default() }
    }

    /// Half of the smallest batch that was refused recently, or else the configured limit.
    pub(crate) fn get(&self, now: Instant) -> usize {
        self.recent(now).last().map_or(self.configured, |smallest| smallest.bytes / 2)
    }

    /// Records a 413. A message that is too large alone explains why the batches that held it were refused.
    pub(crate) fn refused(&self, messages: Vec<MessageId>, bytes: usize, now: Instant) {
        let mut refusals = self.recent(now);
        if let [message] = messages[..] {
            refusals.retain(|refusal| !refusal.messages.contains(&message));
        } else if refusals.last().is_none_or(|smallest| bytes < smallest.bytes) {
            refusals.push(Refusal { bytes, messages, at: now });
        }
    }

    fn recent(&self, now: Instant) -> MutexGuard<'_, Vec<Refusal>> {
        let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        refusals.retain(|refusal| now < refusal.at + MEMORY);
        refusals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_lowers_the_limit_until_it_is_explained_or_old() {
        let (limit, now) = (BodyLimit::new(1_000), Instant::now());
        let [a, b, huge, other] = [(); 4].map(|()| MessageId::generate());
        for (messages, bytes, expected) in [
            (vec![other], 5_000, 1_000),
            (vec![a, b], 800, 400),
            (vec![b, other], 900, 400),
            (vec![a, huge], 300, 150),
            (vec![huge], 250, 400),
        ] {
            limit.refused(messages, bytes, now);
            assert_eq!(limit.get(now), expected, "after {bytes} bytes");
        }
        assert_eq!((limit.get(now + MEMORY / 2), limit.get(now + MEMORY)), (400, 1_000));
    }
}
