//! Divides the slots between healthy and failing targets, such as the event types of one URL or of a set of handlers.

/// After this many other starts, a failing target gets a slot even if healthy records wait. It may have been repaired.
const STARTS_PER_TURN: usize = 7;

#[derive(Debug, Default)]
pub(super) struct SharedSlots {
    healthy_starts: usize,
    /// Whether the group lets this relay start another request to a failing target.
    has_failing_slot: bool,
}

impl SharedSlots {
    pub(super) fn set_failing_slot(&mut self, is_free: bool) {
        self.has_failing_slot = is_free;
    }

    pub(super) fn started(&mut self, is_failing: bool) {
        self.healthy_starts = if is_failing { 0 } else { self.healthy_starts.saturating_add(1) };
    }

    pub(super) fn prefers_healthy(&self) -> bool {
        self.healthy_starts < STARTS_PER_TURN
    }

    /// Whether a failing target may take another slot. A quarter stays free, so that a healthy record starts at once.
    /// On its turn it may use that quarter of the current `limit`, but not that of `max_in_flight`, because it may hang.
    pub(super) fn admits_failing(&self, in_flight: usize, limit: usize) -> bool {
        self.has_failing_slot && (in_flight < limit - limit / 4 || !self.prefers_healthy())
    }
}
