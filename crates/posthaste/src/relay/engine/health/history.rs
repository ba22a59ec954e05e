//! The failure history of the messages whose failure had a scope.

use std::time::{Duration, Instant};

use hashbrown::HashMap;

use super::decision::Charge;
use crate::id::MessageId;
use crate::relay::group::Failure;
use crate::relay::scope::Scope;

const MAX_MESSAGES: usize = 65_536;
const POISON_MEMORY: Duration = Duration::from_secs(30);
/// A grace period of the publisher begins again if no message has needed it for this long.
const REFUSAL_MEMORY: Duration = Duration::from_mins(10);

#[derive(Debug, Clone, Copy)]
pub(super) struct History {
    /// What its latest failure was charged to.
    pub(super) scope: Scope,
    pub(super) failures: u32,
    /// The latest failure as the destination and as the target judged it.
    pub(super) latest: [Failure; 2],
    pub(super) charge: Charge,
    /// The event number of its latest failure, even if that had no scope.
    pub(super) ended: u64,
    /// Since when each of its failures may have meant an exceeded quota.
    pub(super) over_quota_since: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Histories {
    messages: HashMap<MessageId, History>,
    /// How many messages were blamed for a repeated failure, and when the last one was.
    poison: Option<(usize, Instant)>,
    /// The first and the latest failure of each target that had a grace period of the publisher.
    refusals: HashMap<Scope, (Instant, Instant)>,
    /// When a message was last accepted whose failure may have meant an exceeded quota.
    recovered_at: Option<Instant>,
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

    /// Notes a failure that is no evidence about the message.
    pub(super) fn touch(&mut self, id: MessageId, ended: u64) {
        if let Some(history) = self.messages.get_mut(&id) {
            history.ended = ended;
            history.over_quota_since = None;
        }
    }

    /// Forgets a message. Returns whether it had a history.
    pub(super) fn dead_lettered(&mut self, id: MessageId) -> bool {
        self.messages.remove(&id).is_some()
    }

    pub(super) fn accepted(&mut self, id: MessageId, now: Instant) {
        if !self.messages.is_empty()
            && let Some(history) = self.messages.remove(&id)
        {
            self.poison = None;
            // Only a message that had failed ends the period, because a target may accept some and never others.
            self.refusals.remove(&history.scope);
            if history.over_quota_since.is_some() {
                self.recovered_at = Some(now);
            }
        }
    }

    /// Records a failure with a grace period of the publisher. Returns how long the target has had those.
    pub(super) fn refused(&mut self, target: Scope, now: Instant) -> Duration {
        if self.refusals.len() >= MAX_MESSAGES {
            self.refusals.clear();
        }

        let known = self.refusals.get(&target).filter(|(_, latest)| now < *latest + REFUSAL_MEMORY);
        let since = known.map_or(now, |(first, _)| *first);
        self.refusals.insert(target, (since, now));
        now - since
    }

    /// When the period without attempts began, for a message whose failure may mean an exceeded quota. The success of another
    /// such message at any target begins it again, because that shows that the refusals pass.
    pub(super) fn over_quota_since(&self, id: MessageId, now: Instant) -> Instant {
        let since = self.get(id).and_then(|history| history.over_quota_since).unwrap_or(now);
        self.recovered_at.map_or(since, |recovered_at| since.max(recovered_at))
    }

    pub(super) fn add_poison(&mut self, now: Instant) {
        self.poison = Some((self.poison(now) + 1, now));
    }

    /// How many recent failures have turned out to be the message's own, while no retry has succeeded.
    pub(super) fn poison(&self, now: Instant) -> usize {
        match self.poison {
            Some((count, at)) if now < at + POISON_MEMORY => count,
            _ => 0,
        }
    }
}
