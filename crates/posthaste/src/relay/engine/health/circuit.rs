//! The health of a destination as a whole, or of one target.

use std::time::Instant;

use super::breaker::{Basis, Breaker};
use super::concurrency::{Bounds, Concurrency};
use super::decision::FAILURES_FOR_OUTAGE;
use crate::relay::engine::buffer::Pick;
use crate::relay::engine::protocol::{Attempt, Ticket};
use crate::relay::scope::Scope;

#[derive(Debug)]
pub(super) struct Circuit {
    pub(super) concurrency: Concurrency,
    /// The latest start of an attempt that was accepted.
    newest_accepted: u64,
    /// The timeouts since it accepted a record that was not chosen for being the newest.
    pub(super) timeouts: usize,
    /// The failures of any kind since it accepted a record. Only a shared endpoint and its targets count them.
    pub(super) failures: usize,
    /// The target that it is a part of, if only one key uses it.
    pub(super) parent: Option<Scope>,
    /// Set during an outage.
    pub(super) breaker: Option<Breaker>,
    /// Whether rows were left to the next sweep since a record was accepted.
    pub(super) has_swept_rows: bool,
}

impl Circuit {
    pub(super) fn new(bounds: Bounds, now: Instant) -> Self {
        let concurrency = Concurrency::new(bounds, now);
        Self {
            concurrency,
            newest_accepted: 0,
            timeouts: 0,
            failures: 0,
            parent: None,
            breaker: None,
            has_swept_rows: false,
        }
    }

    /// The breaker, if it blocks repeats or first tries, as `is_repeat` selects.
    pub(super) fn blocker(&self, is_repeat: bool) -> Option<&Breaker> {
        self.breaker.as_ref().filter(|breaker| breaker.blocks(is_repeat))
    }

    pub(super) fn permit(
        &self,
        is_repeat: bool,
        in_flight: usize,
        is_in_flight: impl Fn(Ticket) -> bool,
        now: Instant,
    ) -> Option<Pick> {
        let Some(breaker) = self.blocker(is_repeat) else {
            return self.concurrency.permit(in_flight, now);
        };
        if !breaker.blocks(false) && in_flight >= self.concurrency.limit() {
            return None;
        }

        let pick = if !is_repeat && self.probes_newest() { Pick::Newest } else { Pick::Oldest };
        breaker.may_probe(is_repeat, is_in_flight, now).then_some(pick)
    }

    /// Whether an outage is only inferred. The newest record is then the least likely to resemble those that failed.
    pub(super) fn probes_newest(&self) -> bool {
        self.blocker(false).is_some_and(|breaker| breaker.basis() == Basis::Inferred)
    }

    /// Whether only the newest records may succeed.
    pub(super) fn needs_newest(&self) -> bool {
        self.probes_newest() || self.timeouts >= FAILURES_FOR_OUTAGE
    }

    /// Whether an attempt that began after this one was accepted.
    pub(super) fn has_overtaken(&self, attempt: &Attempt) -> bool {
        self.newest_accepted > attempt.start.number
    }

    /// Records a success. Returns the breaker of the outage that it ends.
    pub(super) fn accepted(&mut self, attempt: &Attempt, bounds: Bounds, now: Instant) -> Option<Breaker> {
        self.newest_accepted = self.newest_accepted.max(attempt.start.number);
        self.failures = 0;
        if !self.probes_newest() && !self.concurrency.is_extra(attempt.start) {
            self.timeouts = 0;
        }
        self.concurrency.accepted(attempt.start, bounds, now);
        self.close(attempt.start.number, bounds)
    }

    /// When `permit` may change without any input.
    pub(super) fn timeout(&self, is_repeat: bool, in_flight: usize) -> Option<Instant> {
        match self.blocker(is_repeat) {
            Some(breaker) => Some(breaker.probe_at(is_repeat)),
            None => self.concurrency.next_extra(in_flight),
        }
    }

    pub(super) fn started(&mut self, attempt: &Attempt, is_repeat: bool, in_flight: usize) {
        self.concurrency.started(attempt.start, in_flight);
        if let Some(breaker) = &mut self.breaker {
            breaker.started(attempt.ticket, is_repeat);
        }
    }

    /// Ends the outage if an attempt that `began` then is recent enough, and returns its breaker.
    pub(super) fn close(&mut self, began: u64, bounds: Bounds) -> Option<Breaker> {
        let breaker = self.breaker.take_if(|breaker| breaker.is_closed_by(began))?;
        match breaker.basis() {
            // A queue that was full is probably still nearly full.
            Basis::Target => self.concurrency.restart(1),
            Basis::Destination => self.concurrency.restart(bounds.initial),
            Basis::Inferred if breaker.is_confirmed() => {
                self.concurrency.restart(self.concurrency.limit().min(bounds.initial));
            }
            Basis::Inferred => {}
        }
        Some(breaker)
    }
}
