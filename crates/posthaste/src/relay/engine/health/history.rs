//! The failure history of the messages whose failure had a scope.

use std::time::{Duration, Instant};

use hashbrown::HashMap;

use super::evidence::Failure;
use crate::id::MessageId;

const MAX_MESSAGES: usize = 65_536;
const POISON_MEMORY: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
pub(super) struct History {
    pub(super) since: Instant,
    pub(super) failures: u32,
    /// The latest failure as the destination and as the target judged it.
    pub(super) latest: [Failure; 2],
    /// That was its first failure, which went uncounted for lack of evidence.
    pub(super) is_uncounted: bool,
}

#[derive(Debug, Default)]
pub(super) struct Histories {
    messages: HashMap<MessageId, History>,
    /// How many messages were blamed for their second failure, and when the last one was.
    poison: Option<(usize, Instant)>,
}

impl Histories {
    pub(super) fn get(&self, id: MessageId) -> Option<History> {
        self.messages.get(&id).copied()
    }

    pub(super) fn insert(&mut self, id: MessageId, history: History) {
        if self.messages.len() >= MAX_MESSAGES && history.failures == 1 {
            self.messages.clear();
        }
        self.messages.insert(id, history);
    }

    /// Ensures that the latest failure of a message is not counted later.
    pub(super) fn excuse(&mut self, id: MessageId) {
        self.messages.entry(id).and_modify(|history| history.is_uncounted = false);
    }

    pub(super) fn dead_lettered(&mut self, id: MessageId) {
        self.messages.remove(&id);
    }

    pub(super) fn accepted(&mut self, id: MessageId) {
        if !self.messages.is_empty() && self.messages.remove(&id).is_some() {
            self.poison = None;
        }
    }

    pub(super) fn add_poison(&mut self, now: Instant) {
        self.poison = Some((self.poison(now) + 1, now));
    }

    /// How many recent failures have turned out to be the message's own, while no retry has succeeded.
    pub(super) fn poison(&self, now: Instant) -> usize {
        self.poison.filter(|(_, at)| now < *at + POISON_MEMORY).map_or(0, |(count, _)| count)
    }
}
