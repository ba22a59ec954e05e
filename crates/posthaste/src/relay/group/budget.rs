//! The buffer that the relays of a group divide. It is measured in rows, each with an equal part of the bytes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::relay::capacity::Capacity;

/// A claim asks for this multiple of its recent use. Below four, its quota would always count as crowded.
const HEADROOM: usize = 8;
/// The recent use falls to a quarter in this time.
const DECAY_PERIOD: Duration = Duration::from_secs(1);
/// An idle claim has at most this fraction of the budget.
const IDLE_FRACTION: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Budget(Mutex<Totals>);

#[derive(Debug, Default)]
struct Totals {
    claims: usize,
    granted: usize,
}

impl Budget {
    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The part of a budget that one destination of one relay may fill.
#[derive(Debug)]
pub(crate) struct Claim {
    budget: Arc<Budget>,
    window: Capacity,
    granted: usize,
    recent_use: usize,
    decays_at: Option<Instant>,
}

impl Claim {
    pub(crate) fn new(budget: Arc<Budget>, window: Capacity) -> Self {
        budget.totals().claims += 1;
        Self { budget, window, granted: 0, recent_use: 0, decays_at: None }
    }

    /// Returns the new share, which covers what is `used`.
    ///
    /// A claim takes at most half of what the others have left, so there is always some for the next. Busy claims converge to
    /// equal shares, and leave a quarter of the budget to the idle ones.
    pub(crate) fn renew(&mut self, used: Capacity, may_grow: bool, now: Instant) -> Capacity {
        let Capacity { rows: all_rows, bytes: all_bytes } = self.window;
        let used = used.rows.max(scale(used.bytes, all_rows, all_bytes));
        if self.decays_at.is_none_or(|at| now >= at) {
            (self.recent_use, self.decays_at) = (self.recent_use / 4, Some(now + DECAY_PERIOD));
        }
        self.recent_use = if may_grow { self.recent_use.max(used) } else { 0 };

        let mut totals = self.budget.totals();
        let others = totals.granted - self.granted;
        let free = all_rows.saturating_sub(others);
        let idle = (all_rows / (4 * totals.claims).max(IDLE_FRACTION)).min(free / 2);
        let busy = self.recent_use.saturating_mul(HEADROOM).min(free.saturating_sub(all_rows / 4) / 2);
        self.granted = idle.max(busy).max(used).max(1);
        totals.granted = others + self.granted;
        Capacity { rows: self.granted, bytes: scale(self.granted, all_bytes, all_rows) }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut totals = self.budget.totals();
        totals.claims -= 1;
        totals.granted -= self.granted;
    }
}

fn scale(value: usize, numerator: usize, denominator: usize) -> usize {
    (value as u128 * numerator as u128).div_ceil(denominator as u128).try_into().unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Capacity = Capacity { rows: 4_096, bytes: 4_096_000 };

    fn rows(rows: usize) -> Capacity {
        Capacity { rows, bytes: rows }
    }

    /// Renews a claim that fills whatever it gets, and then publishes it.
    fn flood(claim: &mut Claim, now: Instant) -> usize {
        claim.renew(rows(claim.granted), true, now);
        claim.renew(rows(0), true, now).rows
    }

    #[test]
    fn a_share_grows_with_use_and_shrinks_without() {
        let (mut claim, now) = (Claim::new(Arc::default(), WINDOW), crate::clock::test_instant());
        assert_eq!([(); 5].map(|()| flood(&mut claim, now)), [16, 128, 1_024, 1_536, 1_536]);
        let idle =
            [1, 2, 3, 4, 5].map(|seconds| claim.renew(rows(0), true, now + DECAY_PERIOD * seconds).rows);
        assert_eq!(idle, [1_536, 768, 192, 48, 16]);
        assert_eq!(claim.renew(rows(16), false, now).rows, 16, "a paused destination needs no more");
    }

    #[test]
    fn a_share_covers_its_bytes() {
        let (mut claim, now) = (Claim::new(Arc::default(), WINDOW), crate::clock::test_instant());
        let share = claim.renew(Capacity { rows: 1, bytes: 9_000_001 }, true, now);
        assert_eq!((share.rows, share.bytes), (9_001, 9_001_000));
    }

    #[test]
    fn claims_that_arrive_one_by_one_stay_within_the_budget_and_become_equal() {
        let (budget, now) = (Arc::new(Budget::default()), crate::clock::test_instant());
        let mut claims = Vec::new();
        for _ in 0..40 {
            let mut claim = Claim::new(budget.clone(), WINDOW);
            let share = (0..5).map(|_| flood(&mut claim, now)).last().unwrap();
            assert!(share >= 16 && budget.totals().granted <= WINDOW.rows, "{share} of {budget:?}");
            claims.push(claim);
        }
        for _ in 0..100 {
            for claim in &mut claims {
                flood(claim, now);
            }
            assert!(budget.totals().granted <= WINDOW.rows);
        }
        assert!(claims.iter().all(|claim| (50..=100).contains(&claim.granted)), "{claims:?}");
        drop(claims);
        assert_eq!(budget.totals().granted, 0);
    }
}
