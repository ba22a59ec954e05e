//! Isolation of messages that make the broker close a channel or connection.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use posthaste::MessageId;

const MAX_SUSPECTS: usize = 10_000;

/// Messages that were in flight when the broker closed a channel because of one of them. They are published one at a
/// time until the culprit is known.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<HashSet<MessageId>>);

impl Suspects {
    pub(crate) fn add_all(&self, suspects: impl IntoIterator<Item = MessageId>) {
        let mut ids = self.ids();
        for id in suspects {
            if ids.len() >= MAX_SUSPECTS {
                // Most of these messages have moved to other relays. A culprit that is published here again becomes a
                // suspect again.
                ids.clear();
            }
            ids.insert(id);
        }
    }

    pub(crate) fn remove(&self, id: MessageId) {
        let mut ids = self.ids();
        if !ids.is_empty() {
            ids.remove(&id);
        }
    }

    pub(crate) fn contains(&self, id: MessageId) -> bool {
        let ids = self.ids();
        !ids.is_empty() && ids.contains(&id)
    }

    fn ids(&self) -> MutexGuard<'_, HashSet<MessageId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
