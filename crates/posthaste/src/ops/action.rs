//! The kinds of repair, and the messages to which each applies.

use std::time::Duration;

use super::entry::Entry;
use super::filter::{Filter, StateFilter};
use crate::{Error, State};

/// A change that an operator makes to messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Action {
    /// Turns pending messages into dead letters with the error [`CANCELLED`](super::CANCELLED). Their keys continue without
    /// them, and a redrive restores them, due immediately. A message that a relay has already read may still be delivered.
    Cancel,
    /// Ends the delay or backoff of pending messages. They keep their attempt count and their place in the key's order.
    Retry,
    /// Makes processed messages pending again, with no attempts and with the same id, idempotency key and position.
    ///
    /// They are published in their original order per key, before the key's newer pending messages. A newer message can
    /// come first if a relay has already read it, or between two batches; pause the destination to prevent that.
    /// A broker or [`Inbox`](crate::Inbox) that still remembers the id treats the message as a duplicate.
    Replay,
    /// Makes dead messages pending again, with no attempts and at their original position.
    Redrive,
    /// Deletes dead messages.
    Discard,
    /// Deletes processed messages, and dead ones with [`Repair::include_dead`].
    Purge,
}

impl Action {
    /// The name of the subcommand.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cancel => "cancel",
            Self::Retry => "retry",
            Self::Replay => "replay",
            Self::Redrive => "redrive",
            Self::Discard => "discard",
            Self::Purge => "purge",
        }
    }

    /// The word for reports, such as "cancelled".
    pub fn past_tense(self) -> &'static str {
        match self {
            Self::Cancel => "cancelled",
            Self::Retry => "retried",
            Self::Replay => "replayed",
            Self::Redrive => "redriven",
            Self::Discard => "discarded",
            Self::Purge => "purged",
        }
    }

    fn state(self) -> StateFilter {
        match self {
            Self::Cancel => StateFilter::Pending,
            Self::Retry => StateFilter::Waiting,
            Self::Replay | Self::Purge => StateFilter::Processed,
            Self::Redrive | Self::Discard => StateFilter::Dead,
        }
    }
}

/// An action and the messages to apply it to.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Repair {
    /// The change.
    pub action: Action,
    /// The messages. An empty filter selects all to which the action applies.
    pub filter: Filter,
    /// The maximum number of messages. The oldest are selected.
    pub limit: Option<usize>,
    /// Only messages that were settled longer ago than this. Must not be zero.
    pub older_than: Option<Duration>,
    /// Whether a purge also deletes dead messages.
    pub include_dead: bool,
}

impl Repair {
    /// A repair of every matching message.
    pub fn new(action: Action, filter: Filter) -> Self {
        Self { action, filter, limit: None, older_than: None, include_dead: false }
    }

    /// The states to scan.
    pub(super) fn states(&self) -> Result<Vec<StateFilter>, Error> {
        if self.older_than == Some(Duration::ZERO) {
            return Err(Error::invalid_input("older_than must be greater than zero"));
        }
        match self.filter.state {
            None => Ok(self.eligible().collect()),
            Some(state) if self.eligible().any(|eligible| eligible.status() == state.status()) => {
                Ok(vec![state])
            }
            Some(StateFilter::Dead | StateFilter::Cancelled) if self.action == Action::Purge => {
                Err(Error::invalid_input(
                    "purge deletes dead messages only with --include-dead (`include_dead` in Rust)",
                ))
            }
            Some(state) => {
                let (action, eligible) = (self.action.as_str(), self.action.state());
                Err(Error::invalid_input(format!(
                    "{action} applies to {eligible} messages, not to {state} ones"
                )))
            }
        }
    }

    fn eligible(&self) -> impl Iterator<Item = StateFilter> {
        let dead = (self.action == Action::Purge && self.include_dead).then_some(StateFilter::Dead);
        [self.action.state()].into_iter().chain(dead)
    }

    pub(super) fn applies_to(&self, entry: &Entry) -> bool {
        self.eligible().any(|state| state.matches(entry))
            && (self.action != Action::Retry || entry.is_delayed)
    }

    /// Why a message that was named by its id is not selected.
    pub(super) fn skip_reason(&self, entry: &Entry) -> String {
        match (self.action, entry.info.state, entry.blocked_by) {
            _ if self.applies_to(entry) => "does not match the filter, or exceeds the limit".to_owned(),
            (Action::Retry, State::Ready, _) => "is already due and may be in flight".to_owned(),
            (Action::Retry, _, Some(blocker)) => format!("is not delayed itself, but blocked by {blocker}"),
            (Action::Cancel, ..) if entry.is_cancelled() => "is already cancelled".to_owned(),
            (action, state, _) => format!("is {}, not {}", state.as_str(), action.state()),
        }
    }
}
