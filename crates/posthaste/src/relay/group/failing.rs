//! The slots that the relays of a group may use for retries and failing targets. A quarter stays free for other messages.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use super::line::{Line, Waiter};

/// The number of such requests in flight, and the relays that wait to start one.
#[derive(Debug, Default)]
pub(super) struct FailingSlots(Mutex<(usize, Line)>);

impl FailingSlots {
    fn lock(&self) -> MutexGuard<'_, (usize, Line)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One relay's share of the slots.
#[derive(Debug)]
pub(crate) struct FailingPlace {
    slots: Arc<FailingSlots>,
    waiter: Waiter,
    max: usize,
    in_flight: usize,
}

impl FailingPlace {
    pub(super) fn new(slots: Arc<FailingSlots>, wake: Arc<Notify>, max_in_flight: usize) -> Self {
        let max = (max_in_flight - max_in_flight.div_ceil(4)).max(1);
        Self { slots, waiter: Waiter::new(wake), max, in_flight: 0 }
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Whether a relay with this many such requests in flight may start another.
    pub(crate) fn is_free(&self, in_flight: usize) -> bool {
        let (total, line) = &*self.slots.lock();
        line.admits(&self.waiter, in_flight, self.max.saturating_sub(total - self.in_flight + in_flight))
    }

    /// Reports the relay's requests, and whether it `waits` to start another.
    pub(crate) fn update(&mut self, in_flight: usize, waits: bool) {
        if (in_flight, waits) != (self.in_flight, self.waiter.is_waiting()) {
            let (total, line) = &mut *self.slots.lock();
            *total = *total - self.in_flight + in_flight;
            self.in_flight = in_flight;
            line.update(&mut self.waiter, in_flight, waits, self.max.saturating_sub(*total));
        }
    }
}

impl Drop for FailingPlace {
    fn drop(&mut self) {
        self.update(0, false);
    }
}
