//! The queue of outcomes that are not yet persisted.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::backoff::Backoff;
use super::protocol::Ticket;
use crate::error::ErrorKind;
use crate::relay::settings::Settings;
use crate::store::{RecordRef, Settlement};

/// A statement costs the database about as much as this many more outcomes in another statement.
const OUTCOMES_PER_STATEMENT: usize = 8;
/// Under load, the linger time grows up to this factor.
const MAX_LINGER_FACTOR: usize = 10;

#[derive(Debug)]
pub(super) struct Unsettled {
    pub(super) ticket: Ticket,
    pub(super) to: usize,
    pub(super) settlement: Settlement,
}

/// Writes one batch at a time and repeats a failed batch, so the outcomes of a key are persisted in order.
#[derive(Debug)]
pub(super) struct Settler {
    waiting: VecDeque<Unsettled>,
    batch: Vec<Unsettled>,
    in_flight: bool,
    backoff: Backoff,
    rejected_since: Option<Instant>,
    max_batch: usize,
    /// From this many outcomes on, the linger time is not extended: they occupy too much of the buffer.
    enough: usize,
    linger: Duration,
    lingering_since: Instant,
    previous_batch: usize,
}

impl Settler {
    pub(super) fn new(settings: &Settings, now: Instant) -> Self {
        Self {
            waiting: VecDeque::new(),
            batch: Vec::new(),
            in_flight: false,
            backoff: Backoff::default(),
            rejected_since: None,
            max_batch: settings.settle_batch,
            enough: (settings.window_rows / 8).clamp(1, settings.settle_batch),
            linger: settings.settle_linger,
            lingering_since: now,
            previous_batch: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.batch.len()
    }

    pub(super) fn is_failing(&self) -> bool {
        self.backoff.retry_at().is_some()
    }

    /// Since when the database has refused the batch with an error that waiting does not fix.
    pub(super) fn rejected_since(&self) -> Option<Instant> {
        self.rejected_since
    }

    pub(super) fn push(&mut self, outcome: Unsettled, now: Instant) {
        if self.len() == 0 {
            (self.lingering_since, self.previous_batch) = (now, 0);
        }
        self.waiting.push_back(outcome);
    }

    /// Removes and returns the matching outcomes that have not been sent.
    pub(super) fn discard(&mut self, matches: impl Fn(&RecordRef) -> bool) -> VecDeque<Unsettled> {
        let (discarded, kept) =
            self.waiting.drain(..).partition(|outcome| matches(&outcome.settlement.record));
        self.waiting = kept;
        discarded
    }

    /// When the next batch is due, unless there is none or one is in flight.
    pub(super) fn timeout(&self) -> Option<Instant> {
        if self.in_flight || self.len() == 0 {
            return None;
        }
        let load =
            if self.waiting.len() < self.enough { self.previous_batch / OUTCOMES_PER_STATEMENT } else { 1 };
        let factor = u32::try_from(load.clamp(1, MAX_LINGER_FACTOR)).unwrap_or(1);
        self.backoff.retry_at().or(Some(self.lingering_since + self.linger * factor))
    }

    /// The batch to write now. `flush` skips the linger time.
    pub(super) fn next_batch(&mut self, flush: bool, now: Instant) -> Option<Vec<Settlement>> {
        let is_urgent = !self.is_failing() && (flush || self.waiting.len() >= self.max_batch);
        if now < self.timeout()? && !is_urgent {
            return None;
        }
        if self.batch.is_empty() {
            self.batch.extend(self.waiting.drain(..self.waiting.len().min(self.max_batch)));
        }
        self.in_flight = true;
        Some(self.batch.iter().map(|outcome| outcome.settlement.clone()).collect())
    }

    pub(super) fn succeeded(&mut self, now: Instant) -> Vec<Unsettled> {
        (self.in_flight, self.backoff, self.rejected_since) = (false, Backoff::default(), None);
        (self.lingering_since, self.previous_batch) = (now, self.batch.len());
        std::mem::take(&mut self.batch)
    }

    pub(super) fn failed(&mut self, kind: ErrorKind, now: Instant, random: &mut fastrand::Rng) {
        let is_transient = matches!(kind, ErrorKind::Unavailable | ErrorKind::Conflict | ErrorKind::ReadOnly);
        self.rejected_since = (!is_transient).then(|| self.rejected_since.unwrap_or(now));
        self.in_flight = false;
        self.backoff.failed(now, random);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Lane, MessageId, Outcome, Position};

    /// How long one outcome waits after a batch of this size.
    fn wait_after(outcomes: i64, window_rows: usize) -> Duration {
        let now = crate::clock::test_instant();
        let mut settler = Settler::new(&Settings { window_rows, ..Settings::default() }, now);
        let push = |settler: &mut Settler, sequence| {
            let (id, position) = (MessageId::generate(), Position::from_sequence(sequence));
            let record = RecordRef { id, position, lane: Lane(0), token: 1 };
            let settlement = Settlement { record, outcome: Outcome::Processed };
            settler.push(Unsettled { ticket: Ticket { id, serial: 0 }, to: 0, settlement }, now);
        };
        (0..outcomes).for_each(|sequence| push(&mut settler, sequence));
        assert!(settler.next_batch(true, now).is_some());
        push(&mut settler, outcomes);
        settler.succeeded(now);
        settler.timeout().unwrap() - now
    }

    #[test]
    fn outcomes_linger_longer_under_load() {
        let millis = Duration::from_millis;
        assert_eq!([1, 15, 40, 500].map(|outcomes| wait_after(outcomes, 4_096)), [2, 2, 10, 20].map(millis));
        assert_eq!(wait_after(500, 8), millis(2), "but not in a small buffer");
    }
}
