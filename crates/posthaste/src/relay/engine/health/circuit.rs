//! The health of a destination as a whole, or of one target.

use std::time::Instant;

use super::breaker::{Basis, Breaker};
use super::concurrency::{Bounds, Controller, Role};
use crate::relay::engine::buffer::Pick;
use crate::relay::engine::protocol::{Attempt, Ticket};
use crate::relay::scope::Scope;

#[derive(Debug)]
pub(super) struct Circuit {
    pub(super) concurrency: Controller,
    /// The failures of any kind since it accepted a record. They are counted only if the targets share their slots.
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
        let concurrency = Controller::new(bounds, now);
        Self { concurrency, failures: 0, parent: None, breaker: None, has_swept_rows: false }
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
        // The last requests of a burst cannot be overtaken. If they hang, a probe at a time would hardly find a healthy retry.
        let applies = |it: &&Breaker| {
            it.basis() != Basis::Inferred || it.is_requested() || !self.concurrency.awaits_retries()
        };
        let Some(breaker) = self.blocker(is_repeat).filter(applies) else {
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
        self.probes_newest() || self.concurrency.is_timing_out()
    }

    /// Records a success. Returns the breaker of the outage that it ends.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> Option<Breaker> {
        self.failures = 0;
        self.concurrency.on_accept(attempt, self.probes_newest(), now);
        self.close(attempt.start.number)
    }

    /// When `permit` may change without any input.
    pub(super) fn timeout(&self, is_repeat: bool, in_flight: usize) -> Option<Instant> {
        match self.blocker(is_repeat) {
            Some(breaker) => Some(breaker.probe_at(is_repeat)),
            None => self.concurrency.next_extra(in_flight),
        }
    }

    pub(super) fn started(&mut self, attempt: &Attempt, is_repeat: bool, in_flight: usize, role: Role) {
        self.concurrency.on_start(attempt.start, in_flight, role);
        if let Some(breaker) = &mut self.breaker {
            breaker.started(attempt.ticket, is_repeat);
        }
    }

    /// Ends the outage if an attempt that `began` then is recent enough, and returns its breaker.
    pub(super) fn close(&mut self, began: u64) -> Option<Breaker> {
        let breaker = self.breaker.take_if(|breaker| breaker.is_closed_by(began))?;
        self.concurrency.on_recovery(&breaker);
        Some(breaker)
    }
}
