//! The number of blocked messages for each blocker.

use std::collections::HashMap;

use crate::MessageId;

pub(super) type Counts = HashMap<MessageId, u64>;

pub(super) fn add(counts: &mut Counts, blocker: Option<MessageId>, rows: u64) {
    if let Some(blocker) = blocker {
        *counts.entry(blocker).or_default() += rows;
    }
}

/// Records a lower bound from a read that may overlap earlier ones.
pub(super) fn raise(counts: &mut Counts, blocker: MessageId, rows: u64) {
    if rows > counts.get(&blocker).copied().unwrap_or_default() {
        counts.insert(blocker, rows);
    }
}
