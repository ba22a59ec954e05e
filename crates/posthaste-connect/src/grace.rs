//! The grace period of unroutable messages.
//!
//! It starts when the message was enqueued or when its routing key was first found unroutable, whichever is later. An
//! old backlog therefore gets the whole period, but only once.

use std::collections::HashMap;
use std::time::Duration;

use posthaste::MessageId;
use tokio::time::Instant;

const MIN_DELAY: Duration = Duration::from_millis(500);
const MAX_DELAY: Duration = Duration::from_secs(5);
const MAX_KEYS: usize = 65_536;
/// An outage is over when no message has been returned for this long.
const EXPIRY: Duration = Duration::from_mins(10);

/// Tracks for how long each routing key, topic or subject has been unroutable. They are identified by a hash.
///
/// Kept for compatibility. With [`FailureHint::GracePeriod`](posthaste::FailureHint::GracePeriod), the relay keeps the period.
pub struct GracePeriods {
    length: Duration,
    /// By the hash of the routing key. Keys beyond `MAX_KEYS` share the entry `None`.
    outages: HashMap<Option<u64>, Outage>,
    next_prune: Instant,
}

struct Outage {
    since: Instant,
    last_seen: Instant,
    last_returned: MessageId,
}

impl GracePeriods {
    /// Creates a tracker for periods of this length.
    pub fn new(length: Duration, now: Instant) -> Self {
        Self { length, outages: HashMap::new(), next_prune: now }
    }

    /// Records a returned message. Returns the delay before its next try, or `None` if its grace period is over.
    pub fn returned(
        &mut self,
        key: u64,
        id: MessageId,
        age: Option<Duration>,
        now: Instant,
    ) -> Option<Duration> {
        if now >= self.next_prune {
            self.next_prune = now + MAX_DELAY;
            self.outages.retain(|_, outage| now - outage.last_seen < EXPIRY);
        }
        let key = (self.outages.len() < MAX_KEYS || self.outages.contains_key(&Some(key))).then_some(key);
        let since = self.outages.get(&key).map_or(now, |outage| outage.since);
        self.outages.insert(key, Outage { since, last_seen: now, last_returned: id });
        let elapsed = (now - since).min(age.unwrap_or(Duration::MAX));
        (elapsed < self.length).then(|| (elapsed / 4).clamp(MIN_DELAY, MAX_DELAY))
    }

    /// Records a confirmed message. Only one that had been returned ends the outage, because a headers exchange can
    /// route some messages of a routing key and never others.
    pub fn routed(&mut self, key: u64, id: MessageId) {
        if self.outages.get(&Some(key)).is_some_and(|outage| outage.last_returned == id) {
            self.outages.remove(&Some(key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_mins(1);
    const OLD: Option<Duration> = Some(Duration::from_hours(48));

    #[test]
    fn the_period_starts_with_the_later_of_the_outage_and_the_message() {
        let (start, id) = (Instant::now(), MessageId::generate());
        let (mut grace, end) = (GracePeriods::new(LENGTH, start), start + LENGTH);
        assert_eq!(grace.returned(1, id, OLD, start), Some(MIN_DELAY));
        assert_eq!(grace.returned(1, id, OLD, start + LENGTH / 2), Some(MAX_DELAY));
        assert_eq!(grace.returned(1, id, OLD, end), None);
        assert!(grace.returned(1, id, Some(LENGTH / 2), end).is_some(), "a newer message");
        assert!(grace.returned(2, id, OLD, end).is_some(), "another routing key");
        grace.routed(1, MessageId::generate());
        assert_eq!(grace.returned(1, id, OLD, end), None);
        grace.routed(1, id);
        assert!(grace.returned(1, id, OLD, end).is_some(), "a second outage");
    }

    #[test]
    fn keys_beyond_the_limit_share_one_period() {
        let (start, id) = (Instant::now(), MessageId::generate());
        let mut grace = GracePeriods::new(LENGTH, start);
        assert!((0..MAX_KEYS as u64 + 100).all(|key| grace.returned(key, id, OLD, start).is_some()));
        assert_eq!(grace.outages.len(), MAX_KEYS + 1);
        assert_eq!(grace.returned(u64::MAX, id, OLD, start + LENGTH), None);
        assert!(grace.returned(0, id, OLD, start + LENGTH + EXPIRY).is_some());
        assert_eq!(grace.outages.len(), 1);
    }
}
