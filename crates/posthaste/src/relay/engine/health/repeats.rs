//! The order of the repeats while requests time out. Each repeat that hangs then holds one of few slots for a whole timeout.

use std::cmp::Reverse;

use super::history::History;
use crate::id::MessageId;

#[derive(Debug, Default)]
pub(super) struct RepeatOrder {
    starts: u64,
}

impl RepeatOrder {
    pub(super) fn started(&mut self) {
        self.starts += 1;
    }

    /// Half of the turns go to the message that is most likely to succeed. The others go to the one that has waited longest.
    pub(super) fn choose(&self, repeats: impl Iterator<Item = (MessageId, History)>) -> Option<MessageId> {
        // With strict alternation, two targets that also alternate would each get only one kind of turn.
        let prefers_likely = self.starts.count_ones().is_multiple_of(2);

        let chosen = if prefers_likely {
            repeats.min_by_key(|(_, history)| (history.failures, Reverse(history.ended)))
        } else {
            repeats.min_by_key(|(_, history)| history.ended)
        };
        chosen.map(|(id, _)| id)
    }
}
