//! The limit that failures set. It works like TCP's congestion window: it doubles in a round trip, and grows slowly after a cut.

use std::time::{Duration, Instant};

use crate::relay::engine::protocol::Start;

/// The first limit of an adaptive target. A smaller window grows even if it is not used.
pub(super) const INITIAL_LIMIT: usize = 8;
/// Slow growth takes at least this many accepted requests for a slot, which bounds the share of refusals.
const MIN_ACCEPTS_PER_SLOT: usize = 8;
/// For this long, growth is slow after throttling, and slots stay free after requests have hung.
const CAUTION_PERIOD: Duration = Duration::from_secs(30);
/// A series of fast records must not let hanging ones take all slots at once.
const WIDENING_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    max: usize,
    /// The size after the latest halving. Slow growth applies from here.
    threshold: usize,
    /// The accepted requests that count towards the next slot.
    credit: usize,
    throttled_at: Option<Instant>,
    /// When it was last doubled for the records that overtake slow ones. An eighth of the slots then stays free for them.
    widened_at: Option<Instant>,
    /// The number of the latest attempt that used more than half of it. A window that is not used does not grow.
    demanding: u64,
}

impl Window {
    pub(super) fn new(size: usize, max: usize) -> Self {
        Self { size, max, threshold: 0, credit: 0, throttled_at: None, widened_at: None, demanding: 0 }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn is_widened(&self, now: Instant) -> bool {
        is_within(self.widened_at, CAUTION_PERIOD, now)
    }

    pub(super) fn started(&mut self, start: Start, load: usize) {
        if load * 2 > self.size {
            self.demanding = start.number;
        }
    }

    /// Grows after a success, to the `wanted` size. While growth is slow, a slot takes a round trip.
    pub(super) fn accepted(&mut self, start: Start, wanted: usize, has_refusals: bool, now: Instant) {
        if start.number > self.demanding && self.size >= INITIAL_LIMIT {
            return;
        }

        let is_cautious = has_refusals || is_within(self.throttled_at, CAUTION_PERIOD, now);
        let is_slow = is_cautious && self.size >= self.threshold;
        self.credit += 1;
        if !is_slow || self.credit >= self.size.max(MIN_ACCEPTS_PER_SLOT) {
            self.credit = 0;
            self.raise(wanted.min(self.ceiling(now)));
        }
    }

    /// Doubles a limit whose slots are taken by slow records. Returns whether it did.
    pub(super) fn widen(&mut self, limit: usize, now: Instant) -> bool {
        if is_within(self.widened_at, WIDENING_INTERVAL, now) {
            return false;
        }

        self.widened_at = Some(now);
        self.size = (limit * 2).min(self.ceiling(now)).max(limit);
        true
    }

    pub(super) fn raise(&mut self, size: usize) {
        self.size = self.size.max(size);
    }

    pub(super) fn lower(&mut self, size: usize) {
        self.size = self.size.min(size).max(1);
    }

    pub(super) fn halve(&mut self, load: usize) {
        self.lower(load / 2);
        self.threshold = self.size;
        self.credit = 0;
    }

    pub(super) fn begin_caution(&mut self, now: Instant) {
        self.throttled_at = Some(now);
    }

    pub(super) fn end_caution(&mut self) {
        self.throttled_at = None;
    }

    fn ceiling(&self, now: Instant) -> usize {
        if self.is_widened(now) { self.max - self.max / 8 } else { self.max }
    }
}

fn is_within(since: Option<Instant>, period: Duration, now: Instant) -> bool {
    since.is_some_and(|since| now < since + period)
}
