//! The order in which the relays of a group start publishes to one destination.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;

use crate::relay::rate_limit::RateLimiter;

/// A relay's requests in flight, and when it began to wait. The lowest goes first.
type Rank = (usize, u64);

#[derive(Debug, Default)]
pub(crate) struct Turns(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    in_flight: usize,
    /// The state of the rate limit, once a publish has started.
    limiter: Option<RateLimiter>,
    waiting: BTreeMap<Rank, Arc<Notify>>,
    tickets: u64,
}

/// One relay's place in the queue.
#[derive(Debug)]
pub(crate) struct Place {
    turns: Arc<Turns>,
    wake: Arc<Notify>,
    max_in_flight: usize,
    has_rate_limit: bool,
    in_flight: usize,
    /// Set while it waits.
    ticket: Option<u64>,
    /// When the rate limit lets it start, if it is next.
    pub(crate) starts_at: Option<Instant>,
}

impl Place {
    pub(crate) fn new(
        turns: Arc<Turns>,
        wake: Arc<Notify>,
        max_in_flight: usize,
        has_rate_limit: bool,
    ) -> Self {
        Self { turns, wake, max_in_flight, has_rate_limit, in_flight: 0, ticket: None, starts_at: None }
    }

    /// Joins the queue. If it is this relay's turn, calls `start` with the group's rate limiter, which is `unused` at first.
    /// `start` returns the limiter after the request that it starts, or `None` to keep the place.
    pub(crate) fn take_turn(
        &mut self,
        in_flight: usize,
        unused: RateLimiter,
        now: Instant,
        start: impl FnOnce(RateLimiter) -> Option<RateLimiter>,
    ) {
        let turns = self.turns.clone();
        let mut queue = turns.lock();
        let before = (self.in_flight, self.ticket);
        let rank = self.set(&mut queue, in_flight, true);
        let limiter = queue.limiter.unwrap_or(unused);
        let is_admitted = self.admitted(&queue).any(|(other, _)| Some(*other) == rank);
        self.starts_at = limiter.not_before(now).filter(|_| is_admitted);
        if is_admitted
            && self.starts_at.is_none()
            && let Some(limiter) = start(limiter)
        {
            queue.limiter = Some(limiter);
            self.set(&mut queue, in_flight + 1, false);
        }
        if before != (self.in_flight, self.ticket) {
            self.wake_others(&queue);
        }
    }

    /// Reports the requests in flight, and leaves the queue unless the relay still `waits`.
    pub(crate) fn update(&mut self, in_flight: usize, waits: bool) {
        if (in_flight, waits) != (self.in_flight, self.ticket.is_some()) {
            let turns = self.turns.clone();
            let mut queue = turns.lock();
            self.set(&mut queue, in_flight, waits);
            self.wake_others(&queue);
        }
    }

    fn set(&mut self, queue: &mut Queue, in_flight: usize, waits: bool) -> Option<Rank> {
        if let Some(ticket) = self.ticket {
            queue.waiting.remove(&(self.in_flight, ticket));
        }
        queue.in_flight = queue.in_flight - self.in_flight + in_flight;
        queue.tickets += 1;
        (self.in_flight, self.ticket) = (in_flight, waits.then(|| self.ticket.unwrap_or(queue.tickets)));
        let rank = (in_flight, self.ticket?);
        queue.waiting.insert(rank, self.wake.clone());
        Some(rank)
    }

    /// The waiting relays that have a free slot. Under a rate limit, only the first may start.
    ///
    /// The last quarter of the slots is for relays with nothing in flight, so that publishes that hang cannot take them all.
    fn admitted<'a>(&self, queue: &'a Queue) -> impl Iterator<Item = (&'a Rank, &'a Arc<Notify>)> + use<'a> {
        let max = self.max_in_flight;
        let slots = move |own: usize| if own == 0 { max } else { max - max / 4 };
        let candidates = queue.waiting.iter().take(if self.has_rate_limit { 1 } else { usize::MAX });
        let with_slots =
            candidates.zip(queue.in_flight..).take_while(move |((rank, _), taken)| *taken < slots(rank.0));
        with_slots.map(|(waiting, _)| waiting)
    }

    fn wake_others(&self, queue: &Queue) {
        self.admitted(queue)
            .filter(|(_, wake)| !Arc::ptr_eq(wake, &self.wake))
            .for_each(|(_, wake)| wake.notify_one());
    }
}

impl Turns {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.update(0, false);
    }
}
