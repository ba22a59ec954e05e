//! The order in which the relays of a group get a slot that they all want.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::Notify;

/// A relay's requests in flight, and when it began to wait. The lowest goes first.
type Rank = (usize, u64);

#[derive(Debug, Default)]
pub(super) struct Line {
    waiting: BTreeMap<Rank, Arc<Notify>>,
    tickets: u64,
}

/// One relay's place in a line.
#[derive(Debug)]
pub(super) struct Waiter {
    wake: Arc<Notify>,
    rank: Option<Rank>,
}

impl Waiter {
    pub(super) fn new(wake: Arc<Notify>) -> Self {
        Self { wake, rank: None }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.rank.is_some()
    }
}

impl Line {
    /// Whether one of the `free` slots is left for a relay with this many requests in flight.
    pub(super) fn admits(&self, waiter: &Waiter, in_flight: usize, free: usize) -> bool {
        let rank = (in_flight, waiter.rank.map_or(u64::MAX, |(_, ticket)| ticket));
        let ahead = self.waiting.range(..rank).filter(|(other, _)| Some(**other) != waiter.rank);
        ahead.take(free).count() < free
    }

    /// Moves a relay into the line or out of it, and wakes the others for which a slot is `free`.
    pub(super) fn update(&mut self, waiter: &mut Waiter, in_flight: usize, waits: bool, free: usize) {
        self.tickets += 1;
        let mut ticket = self.tickets;
        if let Some(rank) = waiter.rank.take() {
            self.waiting.remove(&rank);
            ticket = rank.1;
        }
        if waits {
            waiter.rank = Some((in_flight, ticket));
            self.waiting.insert((in_flight, ticket), waiter.wake.clone());
        }

        for wake in self.waiting.values().take(free) {
            if !Arc::ptr_eq(wake, &waiter.wake) {
                wake.notify_one();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_free_slot_goes_to_the_fewest_in_flight_and_then_to_the_longest_wait() {
        let mut line = Line::default();
        let [mut busy, mut first, mut second] = [(); 3].map(|()| Waiter::new(Arc::default()));
        line.update(&mut busy, 1, true, 0);
        line.update(&mut first, 0, true, 0);
        line.update(&mut second, 0, true, 0);

        let admitted = |line: &Line, first, free| {
            [(first, 0), (&second, 0), (&busy, 1)].map(|(waiter, load)| line.admits(waiter, load, free))
        };
        assert_eq!(admitted(&line, &first, 1), [true, false, false]);
        assert_eq!(admitted(&line, &first, 2), [true, true, false]);

        line.update(&mut first, 0, false, 1);
        assert!(line.admits(&second, 0, 1) && !line.admits(&first, 0, 1));
    }
}
