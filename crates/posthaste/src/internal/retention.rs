//! What the SQL stores share about retained rows.

use std::ops::AddAssign;

use crate::admin::Count;

/// The result of deleting expired rows without waiting for locks.
#[derive(Debug, Clone, Copy, Default)]
pub struct Deleted {
    /// The rows deleted.
    pub rows: usize,
    /// The rows skipped because another transaction had locked them.
    pub locked: usize,
}

impl Deleted {
    /// The result of a statement that deleted `rows` of `expired` rows.
    pub fn out_of(expired: usize, rows: usize) -> Self {
        Self { rows, locked: expired.saturating_sub(rows) }
    }
}

impl AddAssign for Deleted {
    fn add_assign(&mut self, other: Self) {
        self.rows += other.rows;
        self.locked += other.locked;
    }
}

/// Logs the expired rows that a retention cleanup had to skip, if there were any.
pub fn warn_about_locked_rows(messages: usize, idempotency_keys: usize, inbox_entries: usize) {
    if messages + idempotency_keys + inbox_entries > 0 {
        tracing::warn!(
            messages,
            idempotency_keys,
            inbox_entries,
            "retention skipped expired rows that another transaction has locked; the next run tries again"
        );
    }
}

/// How many of the oldest rows to examine to count the processed ones.
pub fn rows_to_examine(cap: Option<u64>) -> i64 {
    cap.and_then(|cap| i64::try_from(cap.saturating_mul(3).max(1_000)).ok()).unwrap_or(i64::MAX)
}

/// The count of `processed` messages among `examined` rows.
pub fn processed_count(cap: Option<u64>, processed: i64, examined: i64) -> Count {
    let (count, limit) = (processed.unsigned_abs(), cap.unwrap_or(u64::MAX));
    Count { count: count.min(limit), capped: count > limit || examined >= rows_to_examine(cap) }
}
