//! Tells the timeouts of an overloaded receiver from lost requests and from messages that hang.

use std::collections::VecDeque;

use crate::relay::engine::protocol::Attempt;

/// Fewer timeouts than this can be those of single messages.
pub(super) const SEVERAL_TIMEOUTS: usize = 3;
/// Timeouts are frequent if more than this percentage of the latest first attempts has had one.
const FREQUENT_PERCENT: usize = 38;
const RECENT_ATTEMPTS: usize = 32;
/// An overload leaves a slot for this many of those timeouts, because their messages may just hang.
const TIMEOUTS_PER_SLOT: usize = 10;
/// A late success counts until this many others have followed it.
const LATE_MEMORY: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Timeouts {
    /// The latest start that was accepted, and the latest that was accepted late.
    newest_accepted: u64,
    newest_late: u64,
    /// It is above zero while a late success counts.
    late: usize,
    /// The first attempts that have timed out since a success, and that no request has overtaken.
    in_order: usize,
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

    pub(super) fn accepted(&mut self, attempt: &Attempt, is_late: bool) {
        let number = attempt.start.number;
        self.newest_accepted = self.newest_accepted.max(number);
        if is_late {
            self.newest_late = self.newest_late.max(number);
        }
        self.late = if is_late { LATE_MEMORY } else { self.late.saturating_sub(1) };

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

        // Only a cheap request overtakes one that waits in a queue. A message that has failed before may just hang.
        let newest = if self.late > 0 { self.newest_late } else { self.newest_accepted };
        let is_in_order = number > newest && !attempt.group.is_repeat;
        self.in_order += usize::from(is_in_order);
        let is_queued = is_in_order && self.in_order >= SEVERAL_TIMEOUTS.max(load / 2);
        if is_queued {
            self.recent.retain(|(_, has_timed_out)| *has_timed_out);
        }

        // A queue gives late responses before its timeouts. Slow messages beside hanging ones look the same, so each
        // message gets one retry.
        if self.late > 0 && self.are_frequent() {
            self.first_wave.get_or_insert(latest);
        }
        let is_second_wave = self.first_wave.is_some_and(|last| number > last);
        self.second_wave = if is_second_wave { self.second_wave + 1 } else { 0 };

        let is_overloaded = is_queued || self.second_wave >= SEVERAL_TIMEOUTS;
        is_overloaded.then(|| (self.recent_timeouts() / TIMEOUTS_PER_SLOT).max(1))
    }

    fn recent_timeouts(&self) -> usize {
        self.recent.iter().filter(|(_, has_timed_out)| *has_timed_out).count()
    }

    fn are_frequent(&self) -> bool {
        self.recent_timeouts() * 100 > self.recent.len() * FREQUENT_PERCENT
    }

    fn add(&mut self, attempt: &Attempt, has_timed_out: bool) {
        if attempt.group.is_repeat {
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
