//! The parameters of the settle statements.

use std::borrow::Cow;
use std::collections::BTreeSet;

use posthaste::internal::truncate::truncate_error;
use posthaste::{Outcome, SettleReport, Settlement};
use uuid::Uuid;

use crate::table::value::{delay, lane, sequence, stored_attempts, stored_lane};

/// One of the outcome codes that `settle.sql` lists.
const PROCESSED: i16 = 1;

/// Outcomes as parallel arrays, in order of id. The fence is the set of distinct lanes and tokens.
#[derive(Default)]
pub(super) struct Batch<'a> {
    pub(super) fence_lanes: Vec<i16>,
    pub(super) fence_tokens: Vec<i64>,
    pub(super) ids: Vec<Uuid>,
    pub(super) positions: Vec<i64>,
    pub(super) lanes: Vec<i16>,
    pub(super) tokens: Vec<i64>,
    pub(super) outcomes: Vec<i16>,
    pub(super) delays: Vec<i64>,
    pub(super) attempts: Vec<i32>,
    pub(super) errors: Vec<Option<Cow<'a, str>>>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(settlements: impl IntoIterator<Item = &'a Settlement>) -> Self {
        let mut sorted: Vec<_> = settlements.into_iter().collect();
        sorted.sort_unstable_by_key(|settlement| settlement.record.id);
        let mut batch = Self::default();
        let mut fence = BTreeSet::new();
        for settlement in sorted {
            let record = &settlement.record;
            fence.insert((stored_lane(record.lane), record.token));
            batch.ids.push(*record.id.as_uuid());
            batch.positions.push(sequence(record.position));
            batch.lanes.push(stored_lane(record.lane));
            batch.tokens.push(record.token);
            batch.push_outcome(&settlement.outcome);
        }
        (batch.fence_lanes, batch.fence_tokens) = fence.into_iter().unzip();
        batch
    }

    pub(super) fn all_were_processed(&self) -> bool {
        self.outcomes.iter().all(|outcome| *outcome == PROCESSED)
    }

    fn push_outcome(&mut self, outcome: &'a Outcome) {
        let (outcome, wait, attempts, error) = match outcome {
            Outcome::Processed => (PROCESSED, 0, 0, None),
            Outcome::Retry { after, attempts, error } => {
                (2, delay(*after), *attempts, Some(stored_error(error)))
            }
            Outcome::Dead { attempts, error, park: false } => (3, 0, *attempts, Some(stored_error(error))),
            Outcome::Dead { attempts, error, park: true } => (4, 0, *attempts, Some(stored_error(error))),
            Outcome::Released { attempts } => (5, 0, *attempts, None),
        };
        self.outcomes.push(outcome);
        self.delays.push(wait);
        self.attempts.push(stored_attempts(attempts));
        self.errors.push(error);
    }

    /// Classifies the outcomes, given the number applied and the lanes and tokens that the relay still holds.
    pub(super) fn report(&self, applied: usize, held: &BTreeSet<(i16, i64)>) -> SettleReport {
        let stale: Vec<_> = self
            .lanes
            .iter()
            .copied()
            .zip(self.tokens.iter().copied())
            .filter(|fence| !held.contains(fence))
            .collect();
        let stale_tokens: BTreeSet<_> = stale.iter().map(|(stored, token)| (lane(*stored), *token)).collect();
        SettleReport {
            applied,
            stale: stale.len(),
            gone: self.ids.len().saturating_sub(stale.len()).saturating_sub(applied),
            stale_tokens: stale_tokens.into_iter().collect(),
        }
    }
}

/// Truncates an error, and replaces NUL, which PostgreSQL does not allow in `text`.
fn stored_error(error: &str) -> Cow<'_, str> {
    let kept = truncate_error(error);
    if kept.contains('\0') { Cow::Owned(kept.replace('\0', "\u{FFFD}")) } else { Cow::Borrowed(kept) }
}
