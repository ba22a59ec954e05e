//! What the SQL stores share about deleting expired rows.

use std::ops::AddAssign;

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
