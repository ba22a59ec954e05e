//! Verification of the delivery guarantees.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use posthaste::{Key, Message, MessageId};

/// Compares enqueued and published messages to find losses, published rollbacks, order violations and duplicates.
///
/// ```
/// use posthaste::Message;
/// use posthaste_testkit::InvariantChecker;
///
/// let (first, second) = (Message::new("a").aggregate("k", 1), Message::new("b").aggregate("k", 1));
/// let mut checker = InvariantChecker::default();
/// checker.committed(&first);
/// checker.committed(&second);
/// checker.published(second.id());
/// checker.published(first.id());
/// let broken = checker.check();
/// assert_eq!(broken.disorders.len(), 1, "{broken}");
/// ```
#[derive(Debug, Clone, Default)]
pub struct InvariantChecker {
    /// Each committed message's index in enqueue order, and its key.
    committed: BTreeMap<MessageId, (usize, Option<Key>)>,
    rolled_back: BTreeSet<MessageId>,
    given_up: BTreeSet<MessageId>,
    published: Vec<MessageId>,
}

/// The result of an invariant check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Violations {
    /// Committed, and never published.
    pub lost: Vec<MessageId>,
    /// Published, although their transaction was rolled back.
    pub leaked: Vec<MessageId>,
    /// Published, but never enqueued.
    pub unknown: Vec<MessageId>,
    /// The publish count of each duplicated message. At-least-once delivery permits duplicates.
    pub duplicates: BTreeMap<MessageId, usize>,
    /// Pairs of messages that were published out of order.
    pub disorders: Vec<Disorder>,
}

/// An order violation between two messages of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disorder {
    /// The key.
    pub key: Key,
    /// Enqueued first, published last.
    pub earlier: MessageId,
    /// Enqueued last, published first.
    pub later: MessageId,
}

impl InvariantChecker {
    /// Records a committed message. Call it in enqueue order for each key.
    pub fn committed(&mut self, message: &Message) {
        let aggregate = Key::new(message.aggregate_type(), message.aggregate_id());
        let key = (!message.aggregate_id().is_empty()).then_some(aggregate);
        self.committed.insert(message.id(), (self.committed.len(), key));
    }

    /// Records a message whose transaction was rolled back.
    pub fn rolled_back(&mut self, message: &Message) {
        self.rolled_back.insert(message.id());
    }

    /// Marks a message as dead-lettered, which exempts it from the loss and order checks.
    pub fn given_up(&mut self, id: MessageId) {
        self.given_up.insert(id);
    }

    /// Records a publish. Call it for every publish, in order.
    pub fn published(&mut self, id: MessageId) {
        self.published.push(id);
    }

    /// Returns the violations found so far.
    pub fn check(&self) -> Violations {
        let mut counts: BTreeMap<MessageId, usize> = BTreeMap::new();
        let mut first_publishes = Vec::new();
        for id in &self.published {
            let count = counts.entry(*id).or_default();
            *count += 1;
            if *count == 1 {
                first_publishes.push(*id);
            }
        }
        let needed = self.committed.keys().filter(|id| !self.given_up.contains(id));
        let uncommitted = || first_publishes.iter().filter(|id| !self.committed.contains_key(id)).copied();
        Violations {
            lost: needed.filter(|id| !counts.contains_key(id)).copied().collect(),
            leaked: uncommitted().filter(|id| self.rolled_back.contains(id)).collect(),
            unknown: uncommitted().filter(|id| !self.rolled_back.contains(id)).collect(),
            disorders: self.disorders(&first_publishes),
            duplicates: counts.into_iter().filter(|(_, count)| *count > 1).collect(),
        }
    }

    /// Finds order violations among the first publishes of the messages.
    fn disorders(&self, first_publishes: &[MessageId]) -> Vec<Disorder> {
        let mut latest: BTreeMap<&Key, (usize, MessageId)> = BTreeMap::new();
        let mut disorders = Vec::new();
        for id in first_publishes.iter().filter(|id| !self.given_up.contains(id)) {
            let Some((index, Some(key))) = self.committed.get(id) else { continue };
            match latest.get(key) {
                Some((later_index, later)) if later_index > index => {
                    disorders.push(Disorder { key: key.clone(), earlier: *id, later: *later });
                }
                _ => {
                    latest.insert(key, (*index, *id));
                }
            }
        }
        disorders
    }
}

impl Violations {
    /// Whether delivery was at least once and in order. Duplicates are allowed.
    pub fn is_at_least_once(&self) -> bool {
        let Self { lost, leaked, unknown, disorders, duplicates: _ } = self;
        lost.is_empty() && leaked.is_empty() && unknown.is_empty() && disorders.is_empty()
    }

    /// Whether delivery was in order and without losses or duplicates.
    pub fn is_exactly_once(&self) -> bool {
        self.is_at_least_once() && self.duplicates.is_empty()
    }
}

impl fmt::Display for Violations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lost, leaked, unknown, duplicates, disorders } = self;
        writeln!(f, "{} lost: {lost:?}", lost.len())?;
        writeln!(f, "{} published although rolled back: {leaked:?}", leaked.len())?;
        writeln!(f, "{} published that were never enqueued: {unknown:?}", unknown.len())?;
        writeln!(f, "{} published more than once: {duplicates:?}", duplicates.len())?;
        write!(f, "{} out of order: {disorders:?}", disorders.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_key(key: &str, count: usize) -> Vec<Message> {
        (0..count).map(|_| Message::new("e").aggregate("thing", key)).collect()
    }

    fn checker(committed: &[Message], published: &[usize]) -> InvariantChecker {
        let mut checker = InvariantChecker::default();
        committed.iter().for_each(|message| checker.committed(message));
        published.iter().for_each(|n| checker.published(committed[*n].id()));
        checker
    }

    #[test]
    fn ordered_duplicates_satisfy_at_least_once() {
        let messages = of_key("a", 3);
        for published in [&[0, 1, 2][..], &[0, 1, 0, 1, 2], &[0, 0, 1, 1, 0, 2]] {
            let found = checker(&messages, published).check();
            assert!(found.is_at_least_once(), "{published:?}: {found}");
            assert_eq!(found.is_exactly_once(), published.len() == 3, "{published:?}: {found}");
        }
    }

    #[test]
    fn unpublished_message_is_lost_unless_dead_lettered() {
        let messages = of_key("a", 3);
        let mut checker = checker(&messages, &[0, 2]);
        assert_eq!(checker.check().lost, [messages[1].id()]);
        checker.given_up(messages[1].id());
        assert!(checker.check().is_exactly_once());
    }

    #[test]
    fn overtaking_is_reported_once() {
        let messages = of_key("a", 4);
        let found = checker(&messages, &[0, 2, 1, 2, 1, 3]).check();
        let (earlier, later) = (messages[1].id(), messages[2].id());
        assert_eq!(found.disorders, [Disorder { key: Key::new("thing", "a"), earlier, later }]);
        assert_eq!(found.duplicates, BTreeMap::from([(earlier, 2), (later, 2)]));
        assert!(!found.is_at_least_once());
    }

    #[test]
    fn other_keys_and_messages_without_a_key_have_no_order() {
        let messages = [of_key("a", 1), of_key("b", 1), of_key("", 2)].concat();
        assert!(checker(&messages, &[3, 2, 1, 0]).check().is_exactly_once());
    }

    #[test]
    fn rolled_back_and_unknown_publishes_are_reported() {
        let messages = of_key("a", 3);
        let mut checker = checker(&messages[..1], &[0]);
        checker.rolled_back(&messages[1]);
        assert!(checker.check().is_exactly_once());
        checker.published(messages[1].id());
        checker.published(messages[2].id());
        let found = checker.check();
        assert_eq!(found.leaked, [messages[1].id()]);
        assert_eq!(found.unknown, [messages[2].id()]);
    }
}
