//! Counts refusals such as 502, which can come from overload or from a faulty gateway.
//!
//! Each refusal adds to a debt that successes pay off. Rare refusals therefore never add up.

use std::time::{Duration, Instant};

/// A refusal is normal if this many successes come with it.
const SUCCESSES_PER_REFUSAL: u32 = 50;
const MIN_SUCCESSES_PER_REFUSAL: u32 = 6;
/// The debts, in refusals, at which they are frequent, which a cut leaves, at which they are massive, and at most.
const FREQUENT_DEBT: u32 = 4;
const DEBT_AFTER_CUT: u32 = 6;
const MASSIVE_DEBT: u32 = 8;
const MAX_DEBT: u32 = 12;
/// If this many cuts in a row are followed by another before the load has grown back, the load is not the cause.
const USELESS_CUTS: u32 = 3;
/// Twice the share of refusals is then normal for this long.
const TOLERANCE_PERIOD: Duration = Duration::from_mins(10);
/// The highest load at a success is forgotten by one request for this many further successes.
const SERVED_MEMORY: usize = 64;

#[derive(Debug)]
pub(super) struct Refusals {
    /// The successes that pay off one refusal.
    weight: u32,
    tolerated_until: Option<Instant>,
    debt: u32,
    /// The load at the latest cut.
    load: usize,
    useless_cuts: u32,
    /// The highest recent load at a success, multiplied by `SERVED_MEMORY`.
    served: usize,
}

impl Default for Refusals {
    fn default() -> Self {
        Self {
            weight: SUCCESSES_PER_REFUSAL,
            tolerated_until: None,
            debt: 0,
            load: 0,
            useless_cuts: 0,
            served: 0,
        }
    }
}

impl Refusals {
    pub(super) fn are_recent(&self) -> bool {
        self.debt > 0
    }

    pub(super) fn are_frequent(&self) -> bool {
        self.debt >= self.weight * FREQUENT_DEBT
    }

    pub(super) fn are_massive(&self) -> bool {
        self.debt >= self.weight * MASSIVE_DEBT
    }

    /// Whether the receiver has not recently worked on this many requests at once.
    pub(super) fn exceeds_served(&self, load: usize) -> bool {
        load * SERVED_MEMORY >= self.served + SERVED_MEMORY
    }

    /// `in_flight` includes the accepted request.
    pub(super) fn accepted(&mut self, in_flight: usize) {
        self.served = self.served.saturating_sub(1).max(in_flight * SERVED_MEMORY);
        self.debt = self.debt.saturating_sub(1);
    }

    pub(super) fn refused(&mut self, now: Instant) {
        if self.tolerated_until.is_some_and(|until| now >= until) {
            *self = Self::default();
        }
        self.debt = (self.debt + self.weight).min(self.weight * MAX_DEBT);
    }

    pub(super) fn forget(&mut self) {
        self.debt = 0;
    }

    /// Records a cut. Returns whether cuts may help.
    pub(super) fn cut(&mut self, load: usize, now: Instant) -> bool {
        let has_grown_back = load * 3 > self.load * 2;
        self.useless_cuts = if has_grown_back { 0 } else { self.useless_cuts + 1 };
        self.load = load;
        self.debt = self.debt.max(self.weight * DEBT_AFTER_CUT);

        let may_help = self.useless_cuts < USELESS_CUTS;
        if !may_help {
            let weight = (self.weight / 2).max(MIN_SUCCESSES_PER_REFUSAL);
            *self = Self { weight, tolerated_until: Some(now + TOLERANCE_PERIOD), ..Self::default() };
        }
        may_help
    }
}
