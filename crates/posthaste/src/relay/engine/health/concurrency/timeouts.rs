//! Tells the timeouts of an overloaded receiver from lost requests and from messages that hang.

use std::collections::VecDeque;

use crate::relay::engine::protocol::{Attempt, Start};

/// Fewer timeouts than this can be those of single messages.
pub(super) const SEVERAL_TIMEOUTS: usize = 3;
/// The parts of the load that show a queue if they time out in order, or in a row after the latency has risen.
const IN_ORDER_DIVISOR: usize = 2;
const IN_A_ROW_DIVISOR: usize = 8;
/// Timeouts are frequent if more than this percentage of the latest first attempts has had one.
const FREQUENT_PERCENT: usize = 38;
const RECENT_ATTEMPTS: usize = 32;
/// An overload leaves a slot for this many of those timeouts, because their messages may just hang.
const TIMEOUTS_PER_SLOT: usize = 10;
/// A late success counts until this many others have followed it.
const LATE_MEMORY: usize = 3;

/// How long a success has taken, as a part of the timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    Prompt,
    /// More than a quarter.
    Slow,
    /// More than half.
    Late,
}

#[derive(Debug, Default)]
pub(super) struct Timeouts {
    /// The latest start that was accepted.
    newest_accepted: u64,
    /// The latest start at the time of the latest slow success.
    started_before_slow: u64,
    /// It is above zero while a late success counts.
    late: usize,
    /// The first attempts that have timed out since a success, and those of them that no request has overtaken.
    in_a_row: usize,
    in_order: usize,
    /// The latest start when the first of them timed out. It is `None` once a later request has failed too, or they show a queue.
    row_began: Option<u64>,
    /// The load at that time. The first retries can start before the last of the row has timed out.
    load: usize,
    /// The latest first attempts by their start, and whether each has timed out.
    recent: VecDeque<(u64, bool)>,
    /// The last start of the wave that has raised the suspicion of an overload.
    first_wave: Option<u64>,
    /// The later requests that have timed out too.
    second_wave: usize,
}

impl Timeouts {
    pub(super) fn suspect_overload(&self) -> bool {
        self.first_wave.is_some()
    }

    /// Whether most of the latest timeouts were overtaken, and their messages have yet to be retried.
    pub(super) fn await_retries(&self) -> bool {
        let overtaken = self.in_a_row - self.in_order;
        self.row_began.is_some() && overtaken >= SEVERAL_TIMEOUTS.max(self.in_order)
    }

    /// `latest` is the latest start.
    pub(super) fn accepted(&mut self, attempt: &Attempt, pace: Pace, latest: u64) {
        self.newest_accepted = self.newest_accepted.max(attempt.start.number);
        if pace == Pace::Slow {
            self.started_before_slow = latest;
        }
        self.late = if pace == Pace::Late { LATE_MEMORY } else { self.late.saturating_sub(1) };

        self.in_a_row = 0;
        self.in_order = 0;
        self.add(attempt, false);
        self.first_wave = self.first_wave.filter(|_| self.are_frequent());
    }

    /// Records a timeout. If it shows an overload, returns the slots that should remain.
    ///
    /// `latest` is the latest start, and `load` counts the requests that were then in flight.
    pub(super) fn timed_out(&mut self, attempt: &Attempt, latest: u64, load: usize) -> Option<usize> {
        let number = attempt.start.number;
        self.add(attempt, true);

        if self.in_a_row == 0 {
            self.row_began = Some(latest);
            self.load = load;
        }

        // A message that has failed before may just hang.
        let is_queued = !attempt.queue_key.is_repeat && self.shows_queue(number);
        if is_queued {
            self.recent.retain(|(_, has_timed_out)| *has_timed_out);
        }

        // Late responses before the timeouts can also be slow messages beside hanging ones, so each message gets one retry.
        if self.late > 0 && self.are_frequent() {
            self.first_wave.get_or_insert(latest);
        }
        let is_second_wave = self.first_wave.is_some_and(|last| number > last);
        self.second_wave = if is_second_wave { self.second_wave + 1 } else { 0 };

        let is_overloaded = is_queued || self.second_wave >= SEVERAL_TIMEOUTS;
        self.row_began = self.row_began.filter(|began| number <= *began && !is_overloaded);
        is_overloaded.then(|| (self.recent_timeouts() / TIMEOUTS_PER_SLOT).max(1))
    }

    /// Records any other failure. After a row of timeouts, it shows that more is wrong than a few messages that hang.
    pub(super) fn failed_early(&mut self, start: Start) {
        self.row_began = self.row_began.filter(|began| start.number <= *began);
    }

    /// Counts the timeout of a first attempt.
    fn shows_queue(&mut self, number: u64) -> bool {
        let is_in_order = number > self.newest_accepted;
        self.in_a_row += 1;
        self.in_order += usize::from(is_in_order);

        // A burst can reach a queue in any order. Its responses then still get slow, and then late.
        let has_risen = self.late > 0 && number <= self.started_before_slow;
        (is_in_order && self.in_order >= SEVERAL_TIMEOUTS.max(self.load / IN_ORDER_DIVISOR))
            || (has_risen && self.in_a_row >= SEVERAL_TIMEOUTS.max(self.load / IN_A_ROW_DIVISOR))
    }

    fn recent_timeouts(&self) -> usize {
        self.recent.iter().filter(|(_, has_timed_out)| *has_timed_out).count()
    }

    fn are_frequent(&self) -> bool {
        self.recent_timeouts() * 100 > self.recent.len() * FREQUENT_PERCENT
    }

    fn add(&mut self, attempt: &Attempt, has_timed_out: bool) {
        if attempt.queue_key.is_repeat {
            return;
        }

        let number = attempt.start.number;
        let index = self.recent.partition_point(|(other, _)| *other < number);
        self.recent.insert(index, (number, has_timed_out));
        if self.recent.len() > RECENT_ATTEMPTS {
            self.recent.pop_front();
        }
    }
}
