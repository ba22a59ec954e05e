//! The search for the message that made a batch fail. Each failure halves the batches that its messages may join.

use hashbrown::HashMap;

use crate::id::MessageId;
use crate::record::{Key, Record};

#[derive(Debug)]
struct Split {
    limit: usize,
    key: Option<Key>,
    /// The start of the first failed batch that no message of the key has explained yet, if that failure had a scope.
    unexplained: Option<u64>,
}

/// The messages that were in a failed batch. They are remembered even if they leave the buffer, so that the search ends.
#[derive(Debug)]
pub(super) struct Splits {
    messages: HashMap<MessageId, Split>,
    /// Bounds what remains of messages that were cancelled, or delivered by another relay.
    capacity: usize,
}

impl Splits {
    pub(super) fn new(window_rows: usize) -> Self {
        Self { messages: HashMap::new(), capacity: window_rows.saturating_mul(4).max(65_536) }
    }

    /// The size of the largest batch that a message may join.
    pub(super) fn limit(&self, id: MessageId) -> usize {
        self.messages.get(&id).map_or(usize::MAX, |split| split.limit)
    }

    pub(super) fn add<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Record>,
        limit: usize,
        began: Option<u64>,
    ) {
        if self.messages.len() >= self.capacity {
            self.messages.clear();
        }
        for record in records {
            let unexplained = self.messages.get(&record.id).and_then(|split| split.unexplained).or(began);
            self.messages.insert(record.id, Split { limit, key: record.key().cloned(), unexplained });
        }
    }

    /// Notes that a message failed alone, and returns the start of the failed batch that this explains.
    ///
    /// The rest of its key then has no earlier failure. Otherwise an outage would be blamed on each of them in turn.
    pub(super) fn explain(&mut self, record: &Record) -> Option<u64> {
        let began = self.messages.get_mut(&record.id)?.unexplained.take()?;
        let of_key = |split: &&mut Split| split.key.is_some() && split.key.as_ref() == record.key();
        self.messages.values_mut().filter(of_key).for_each(|split| split.unexplained = None);
        Some(began)
    }

    pub(super) fn remove(&mut self, id: MessageId) {
        if !self.messages.is_empty() {
            self.messages.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::engine::notation::record;

    #[test]
    fn the_first_failure_of_a_batch_is_explained_once_for_each_key() {
        let (mut splits, records) = (Splits::new(16), ["a1", "a2", "b3", "b4"].map(record));
        splits.add(records.iter(), 2, Some(7));
        splits.add(records[..2].iter(), 1, Some(9));
        assert_eq!(records.each_ref().map(|record| splits.limit(record.id)), [1, 1, 2, 2]);
        assert_eq!(records.each_ref().map(|record| splits.explain(record)), [Some(7), None, Some(7), None]);
        splits.remove(records[0].id);
        assert_eq!(splits.limit(records[0].id), usize::MAX);
    }
}
