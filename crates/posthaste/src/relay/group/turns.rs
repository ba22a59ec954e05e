//! The order in which the relays of a group start publishes to one destination.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use hashbrown::HashMap;
use tokio::sync::Notify;

use super::concurrency::SharedLimit;
use super::failing::{FailingPlace, FailingSlots};
use crate::relay::rate_limit::RateLimiter;

/// A relay's requests in flight, and when it began to wait. The lowest goes first. Under a rate limit only the second
/// counts, because a slow receiver needs more requests in flight for the same rate.
type Rank = (usize, u64);

#[derive(Debug, Default)]
pub(crate) struct Turns {
    queue: Mutex<Queue>,
    failing: Arc<FailingSlots>,
}

#[derive(Debug, Default)]
struct Queue {
    places: usize,
    in_flight: usize,
    /// The state of the rate limit, once a publish has started.
    limiter: Option<RateLimiter>,
    waiting: BTreeMap<Rank, Waiting>,
    tickets: u64,
}

/// A relay that waits for its turn.
#[derive(Debug)]
struct Waiting {
    in_flight: usize,
    /// Its requests in flight, without retries and those to failing targets.
    healthy: usize,
    limit: Arc<SharedLimit>,
    wake: Arc<Notify>,
}

impl Queue {
    /// Whether no relay with fewer requests in flight waits for the same limit.
    fn has_fewest_in_flight(&self, relay: &Waiting) -> bool {
        let mut rivals = self.waiting.values().filter(|it| Arc::ptr_eq(&it.limit, &relay.limit));
        rivals.all(|it| it.in_flight >= relay.in_flight)
    }
}

/// The free slots of a concurrency limit, which are offered to the relays with the fewest requests in flight first.
struct Slots {
    free: usize,
    /// The relays that were offered one, and their requests in flight.
    relays: usize,
    in_flight: usize,
}

impl Slots {
    fn of(limit: &SharedLimit, now: Instant) -> Self {
        Self { free: limit.lock().slots(now), relays: 0, in_flight: 0 }
    }

    /// Whether the slots suffice to give this relay another one, and to raise the relays before it to the same number.
    ///
    /// If only one slot were kept for each of those, a relay whose requests end together would take back all the rest.
    fn take(&mut self, in_flight: usize) -> bool {
        self.relays += 1;
        self.in_flight += in_flight;
        self.relays * (in_flight + 1) <= self.in_flight + self.free
    }
}

/// One relay's place in the queue.
#[derive(Debug)]
pub(crate) struct Place {
    turns: Arc<Turns>,
    limit: Arc<SharedLimit>,
    wake: Arc<Notify>,
    max_in_flight: usize,
    has_rate_limit: bool,
    in_flight: usize,
    pub(crate) failing: FailingPlace,
    /// Set while it waits.
    rank: Option<Rank>,
    /// When the rate limit lets it start, if it is next.
    pub(crate) starts_at: Option<Instant>,
}

impl Place {
    pub(crate) fn new(
        turns: Arc<Turns>,
        limit: Arc<SharedLimit>,
        wake: Arc<Notify>,
        max_in_flight: usize,
        has_rate_limit: bool,
    ) -> Self {
        turns.lock().places += 1;
        let failing = FailingPlace::new(turns.failing.clone(), wake.clone(), max_in_flight);
        Self {
            turns,
            limit,
            wake,
            max_in_flight,
            has_rate_limit,
            in_flight: 0,
            failing,
            rank: None,
            starts_at: None,
        }
    }

    /// If it is this relay's turn, calls `start` with the group's rate limiter, which is `unused` at first. `start` returns
    /// the limiter after the request that it starts. If it returns `None`, or is not called, the relay joins the queue.
    pub(crate) fn take_turn(
        &mut self,
        in_flight: usize,
        unused: RateLimiter,
        now: Instant,
        start: impl FnOnce(RateLimiter) -> Option<RateLimiter>,
    ) {
        let turns = self.turns.clone();
        let mut queue = turns.lock();
        let before = (self.in_flight, self.rank);
        let is_alone = queue.places == 1;
        self.set(&mut queue, in_flight, !is_alone);

        let limiter = queue.limiter.unwrap_or(unused);
        let is_admitted = is_alone || self.admitted(&queue, now).any(|wake| Arc::ptr_eq(wake, &self.wake));
        self.starts_at = limiter.not_before(now).filter(|_| is_admitted);
        if is_admitted
            && self.starts_at.is_none()
            && let Some(limiter) = start(limiter)
        {
            queue.limiter = Some(limiter);
            self.set(&mut queue, in_flight + 1, false);
        }

        if before != (self.in_flight, self.rank) {
            self.wake_others(&queue, now);
        }
    }

    /// Reports the requests in flight, and leaves the queue unless the relay still `waits`.
    pub(crate) fn update(&mut self, in_flight: usize, waits: bool, now: Instant) {
        if (in_flight, waits) != (self.in_flight, self.rank.is_some()) {
            let turns = self.turns.clone();
            let mut queue = turns.lock();
            self.set(&mut queue, in_flight, waits);
            self.wake_others(&queue, now);
        }
    }

    fn set(&mut self, queue: &mut Queue, in_flight: usize, waits: bool) {
        queue.in_flight = queue.in_flight - self.in_flight + in_flight;
        queue.tickets += 1;
        let mut ticket = queue.tickets;
        if let Some(rank) = self.rank.take() {
            // A relay that is already waiting keeps its ticket.
            queue.waiting.remove(&rank);
            ticket = rank.1;
        }

        self.in_flight = in_flight;
        if waits {
            let load = if self.has_rate_limit { 0 } else { in_flight };
            let rank = (load, ticket);
            self.rank = Some(rank);
            let healthy = in_flight.saturating_sub(self.failing.in_flight());
            let waiting = Waiting { in_flight, healthy, limit: self.limit.clone(), wake: self.wake.clone() };
            queue.waiting.insert(rank, waiting);
        }
    }

    /// The waiting relays that have a free slot, within both `max_in_flight` and the limit of their publisher. Under a rate
    /// limit, only the first may start.
    ///
    /// The last quarter of `max_in_flight` is for relays that hold fewer than half as many slots as are free, so that
    /// publishes that hang cannot take them all.
    fn admitted<'a>(
        &self,
        queue: &'a Queue,
        now: Instant,
    ) -> impl Iterator<Item = &'a Arc<Notify>> + use<'a> {
        let max = self.max_in_flight;
        let mut waiting = queue.waiting.values();
        let has_rate_limit = self.has_rate_limit;
        let mut slots = HashMap::new();
        let mut takes_slot = move |it: &Waiting| {
            let slots = slots.entry(Arc::as_ptr(&it.limit)).or_insert_with(|| Slots::of(&it.limit, now));
            if has_rate_limit {
                // A slow relay would otherwise collect all slots, and stop the others until it gets a response.
                slots.free > 1 || (slots.free == 1 && queue.has_fewest_in_flight(it))
            } else {
                slots.take(it.in_flight)
            }
        };

        let free_slots = (1..=max.saturating_sub(queue.in_flight)).rev();
        let admitted = free_slots.map_while(move |free| {
            waiting.find(|it| (free > max / 4 || it.healthy * 2 < free) && takes_slot(it))
        });
        admitted.map(|it| &it.wake).take(if self.has_rate_limit { 1 } else { usize::MAX })
    }

    fn wake_others(&self, queue: &Queue, now: Instant) {
        for wake in self.admitted(queue, now) {
            if !Arc::ptr_eq(wake, &self.wake) {
                wake.notify_one();
            }
        }
    }
}

impl Turns {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let turns = self.turns.clone();
        let mut queue = turns.lock();
        self.set(&mut queue, 0, false);
        queue.places -= 1;
        queue.waiting.values().for_each(|it| it.wake.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::clock::test_instant;
    use crate::relay::group::Bounds;

    fn places<const N: usize>(max_in_flight: usize, has_rate_limit: bool) -> [Place; N] {
        let limit = Arc::new(SharedLimit::new(Bounds { max: max_in_flight, timeout: None }));
        let turns = Arc::new(Turns::default());
        [(); N]
            .map(|()| Place::new(turns.clone(), limit.clone(), Arc::default(), max_in_flight, has_rate_limit))
    }

    /// Whether the relay gets to start a request.
    fn starts(place: &mut Place) -> bool {
        let before = place.in_flight;
        place.take_turn(before, RateLimiter::new(None), test_instant(), Some);
        place.in_flight > before
    }

    #[test]
    fn relays_that_never_finish_leave_slots_for_later_ones() {
        let taken = places::<4>(256, false).each_mut().map(|place| {
            while starts(place) {}
            place.in_flight
        });
        assert_eq!(taken, [192, 22, 14, 10]);
    }

    #[test]
    fn a_relay_leaves_enough_slots_for_a_waiting_one_to_catch_up() {
        let offer = |free, in_flight: [usize; 2]| {
            let mut slots = Slots { free, relays: 0, in_flight: 0 };
            in_flight.map(|it| slots.take(it))
        };
        assert_eq!(offer(6, [2, 6]), [true, true]);
        assert_eq!(offer(5, [2, 7]), [true, false]);
        assert_eq!(offer(1, [0, 0]), [true, false]);
        assert_eq!(offer(0, [0, 0]), [false, false]);
    }

    #[test]
    fn the_fewest_in_flight_go_first_and_under_a_rate_limit_the_longest_wait() {
        for has_rate_limit in [false, true] {
            let [mut slow, mut fast] = places(4, has_rate_limit);
            slow.update(2, true, test_instant());
            fast.update(0, true, test_instant());
            if has_rate_limit {
                assert!(!starts(&mut fast) && starts(&mut slow));
            } else {
                assert!(!starts(&mut slow) && starts(&mut fast));
            }
        }
    }
}
