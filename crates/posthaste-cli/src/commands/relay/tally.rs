//! Counts of messages by event type, in bounded memory.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use posthaste::internal::escape::printable;

use crate::output::messages;

/// The number of event types that are counted separately. Further event types count only towards the total.
const MAX_COUNTED: usize = 10_000;
const MAX_LISTED: usize = 20;

#[derive(Debug, Default)]
pub(super) struct Tally {
    by_type: BTreeMap<String, u64>,
    total: u64,
}

impl Tally {
    pub(super) fn add(&mut self, event_type: &str) {
        self.total += 1;
        if let Some(count) = self.by_type.get_mut(event_type) {
            *count += 1;
        } else if self.by_type.len() < MAX_COUNTED {
            self.by_type.insert(event_type.to_owned(), 1);
        }
    }

    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// A line with the most frequent event types, unless there is no message.
    pub(super) fn line(&self, label: &str) -> Option<String> {
        let mut types: Vec<_> = self.by_type.iter().collect();
        types.sort_by_key(|(_, count)| Reverse(**count));
        types.truncate(MAX_LISTED);

        let mut parts: Vec<_> =
            types.iter().map(|(name, count)| format!("{} ({count})", printable(name))).collect();
        let others = self.total - types.iter().map(|(_, count)| **count).sum::<u64>();
        if others > 0 {
            parts.push(format!("and {others} of other types"));
        }
        (self.total > 0).then(|| format!("{} {label}: {}", messages(self.total), parts.join(", ")))
    }
}
