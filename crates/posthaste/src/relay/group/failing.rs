//! The slots that the relays of a group may use for targets that keep failing.
//!
//! A target counts as failing until it accepts a message, so each relay must get such a slot in its turn.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(super) struct FailingSlots(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    places: usize,
    in_flight: usize,
    /// The relays that have no such slot and wait for one, by ticket. The free slots are reserved for the first.
    waiting: BTreeMap<u64, Arc<Notify>>,
    tickets: u64,
}

/// One relay's share of the slots.
#[derive(Debug)]
pub(crate) struct FailingPlace {
    slots: Arc<FailingSlots>,
    wake: Arc<Notify>,
    max: usize,
    in_flight: usize,
    /// Set while it waits.
    ticket: Option<u64>,
}

impl FailingPlace {
    pub(super) fn new(slots: Arc<FailingSlots>, wake: Arc<Notify>, max_in_flight: usize) -> Self {
        slots.lock().places += 1;
        let max = (max_in_flight - max_in_flight.div_ceil(4)).max(1);
        Self { slots, wake, max, in_flight: 0, ticket: None }
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Reports the relay's requests to failing targets, and whether it `waits` for its first. Returns whether it may
    /// start one. A relay that already has one leaves the last slot to those that have none.
    pub(crate) fn update(&mut self, in_flight: usize, waits: bool) -> bool {
        let mut queue = self.slots.lock();
        let is_shared = queue.places > 1;
        let waits = waits && is_shared;
        let has_changed = (in_flight, waits) != (self.in_flight, self.ticket.is_some());

        queue.in_flight = queue.in_flight - self.in_flight + in_flight;
        self.in_flight = in_flight;
        if let Some(ticket) = self.ticket.take_if(|_| !waits) {
            queue.waiting.remove(&ticket);
        }
        if waits && self.ticket.is_none() {
            self.ticket = Some(queue.join(self.wake.clone()));
        }

        let free = self.max.saturating_sub(queue.in_flight);
        if has_changed {
            queue.waiting.values().take(free).for_each(|wake| wake.notify_one());
        }

        let ahead = queue.waiting.range(..self.ticket.unwrap_or(u64::MAX)).take(free).count();
        ahead + usize::from(in_flight > 0 && is_shared) < free
    }
}

impl Queue {
    fn join(&mut self, wake: Arc<Notify>) -> u64 {
        self.tickets += 1;
        self.waiting.insert(self.tickets, wake);
        self.tickets
    }
}

impl FailingSlots {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for FailingPlace {
    fn drop(&mut self) {
        self.update(0, false);
        self.slots.lock().places -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places<const N: usize>(max_in_flight: usize) -> [FailingPlace; N] {
        let slots = Arc::new(FailingSlots::default());
        [(); N].map(|()| FailingPlace::new(slots.clone(), Arc::default(), max_in_flight))
    }

    #[test]
    fn a_single_relay_may_use_three_quarters_of_the_slots() {
        let [mut only] = places(4);
        assert_eq!([0, 2, 3].map(|in_flight| only.update(in_flight, in_flight == 0)), [true, true, false]);
    }

    #[test]
    fn a_free_slot_goes_to_the_relay_that_has_waited_longest() {
        let [mut holder, mut first, mut second] = places(2);
        holder.update(1, false);
        assert!(!first.update(0, true) && !second.update(0, true));

        assert!(!holder.update(0, true) && !second.update(0, true));
        assert!(first.update(0, true));
    }

    #[test]
    fn a_relay_that_ends_or_stops_waiting_gives_up_its_turn() {
        let [mut first, mut second, mut third] = places(2);
        assert!(first.update(0, true) && !second.update(0, true) && !third.update(0, true));

        drop(first);
        second.update(0, false);
        assert!(third.update(0, true));
    }
}
