//! Completes the counts of a sample with those of a larger count, which is slower and so can be older.

use super::backlog::Backlog;
use super::counts::all_counts;
use crate::Count;
use crate::internal::ops::Counts;

/// `changed_due` is the sample's backlog, if that has changed since the recount.
pub(super) fn complete(counts: &mut Counts, mut recount: Counts, changed_due: Option<Backlog>) {
    let (sampled_ready, sampled_blocked) = (counts.stats.ready, counts.waiting.blocked);
    for (own, other) in all_counts(counts).zip(all_counts(&mut recount)) {
        if own.capped && other.count >= own.count {
            *own = *other;
        }
    }

    // The ready and the blocked messages must add up to the backlog. The larger of the recounted figures follows it.
    let Some(due) = changed_due else { return };
    let (ready, blocked) = (&mut counts.stats.ready, &mut counts.waiting.blocked);
    let gain_of_ready = ready.count - sampled_ready.count;
    let gain_of_blocked = blocked.count - sampled_blocked.count;
    if gain_of_blocked > gain_of_ready {
        *blocked = rest_of(due, *ready, *blocked);
    } else if gain_of_ready > 0 {
        *ready = rest_of(due, *blocked, *ready);
    }
}

/// The messages of a backlog that `others` leaves. There were `earlier` of them.
fn rest_of(due: Backlog, others: Count, earlier: Count) -> Count {
    let rest = due.count.saturating_sub(others.count);
    if others.capped {
        Count { count: rest.min(earlier.count), capped: true }
    } else {
        Count { count: rest, capped: due.capped || due.is_estimate }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Stats;
    use crate::internal::ops::Waiting;

    fn exactly(count: u64) -> Count {
        Count { count, capped: false }
    }

    fn at_least(count: u64) -> Count {
        Count { count, capped: true }
    }

    /// Takes and returns the ready, blocked, scheduled and dead messages.
    fn completed(sample: [Count; 4], recount: [Count; 4], changed_due: Option<u64>) -> [Count; 4] {
        let counts = |[ready, blocked, scheduled, dead]: [Count; 4]| Counts {
            stats: Stats { ready, dead, ..Stats::default() },
            waiting: Waiting { blocked, scheduled, ..Waiting::default() },
        };
        let mut sample = counts(sample);
        complete(
            &mut sample,
            counts(recount),
            changed_due.map(|count| Backlog { count, ..Backlog::default() }),
        );
        [sample.stats.ready, sample.waiting.blocked, sample.waiting.scheduled, sample.stats.dead]
    }

    #[test]
    fn an_older_recount_does_not_hide_a_new_incident() {
        let sample = [exactly(500), at_least(0), at_least(1_000), exactly(3)];
        assert_eq!(
            completed(sample, [0, 0, 90_000, 0].map(exactly), Some(507)),
            [500, 0, 90_000, 3].map(exactly)
        );
    }

    #[test]
    fn the_larger_count_follows_the_backlog() {
        let sample = [at_least(1_000), at_least(7), exactly(0), exactly(0)];
        for (recount, due, expected) in [
            ([90_000, 50, 0, 0], None, [90_000, 50, 0, 0]),
            ([90_000, 50, 0, 0], Some(57_050), [57_000, 50, 0, 0]),
            ([20_000, 50, 0, 0], Some(57_050), [57_000, 50, 0, 0]),
            ([2_000, 30_000, 0, 0], Some(42_000), [2_000, 40_000, 0, 0]),
        ] {
            assert_eq!(completed(sample, recount.map(exactly), due), expected.map(exactly));
        }
    }

    #[test]
    fn a_lower_bound_stays_within_the_backlog() {
        let sample = [at_least(1_000), at_least(7), exactly(0), exactly(0)];
        let recount = [at_least(100_000), at_least(50), exactly(0), exactly(0)];
        assert_eq!(completed(sample, recount, Some(300_000))[0], at_least(100_000));
        assert_eq!(completed(sample, recount, Some(60_050))[0], at_least(60_000));
    }
}
