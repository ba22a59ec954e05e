//! Checks what each destination receives.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use posthaste::{MessageId, Record};
use tokio::time::Instant;

use super::plan::{DESTINATIONS, Plan};

/// The longest wait at a healthy destination outside a storm. It is far below the length of another's trouble.
const MAX_WAIT: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy)]
pub(super) struct Sent {
    pub(super) number: usize,
    pub(super) at: Duration,
    /// The outbox, and the key in it.
    pub(super) key: (usize, usize),
    /// The destinations that may get it.
    pub(super) allowed: [bool; DESTINATIONS.len()],
    pub(super) rejected_by: Option<usize>,
}

pub(super) struct Oracle {
    plan: Plan,
    pub(super) start: Instant,
    pub(super) messages: HashMap<MessageId, Sent>,
    /// The numbers and destinations of the deliveries that must still happen.
    pub(super) awaited: BTreeSet<(usize, usize)>,
    answered: BTreeSet<(usize, usize)>,
    /// The number and position of the latest message, by destination and key.
    latest: BTreeMap<(usize, (usize, usize)), (usize, u64)>,
    positions: HashMap<usize, u64>,
    pub(super) violation: Option<String>,
}

impl Oracle {
    pub(super) fn new(plan: &Plan) -> Self {
        let (messages, awaited, answered, latest, positions) = Default::default();
        Self {
            plan: *plan,
            start: Instant::now(),
            messages,
            awaited,
            answered,
            latest,
            positions,
            violation: None,
        }
    }

    pub(super) fn require(&mut self, holds: bool, text: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(format!("at {:?}: {}", self.start.elapsed(), text()));
        }
    }

    /// Records that a destination has accepted or rejected a message.
    pub(super) fn answered(&mut self, destination: usize, record: &Record) {
        let (message, name) = (self.messages[&record.id], DESTINATIONS[destination]);
        let (is_calm, delivery) = (self.plan.crashes.is_none(), (message.number, destination));
        self.require(message.allowed[destination], || format!("{name} is not a destination of {message:?}"));
        let position = record.headers.get("x-outbox-position").and_then(|text| text.parse().ok());
        let first = *self.positions.entry(message.number).or_insert(position.unwrap_or_default());
        self.require(position == Some(first) && record.headers.len() == 1, || {
            format!("{message:?} has the headers {:?} at {name}, but the position {first}", record.headers)
        });
        if !self.answered.insert(delivery) {
            return self.require(!is_calm, || format!("{name} got {message:?} again"));
        }
        let before = self.latest.insert((destination, message.key), (message.number, first));
        self.require(
            before.is_none_or(|(number, position)| number < message.number && position < first),
            || format!("{name} got {message:?} with the position {first} after {before:?}"),
        );
        let wait = self.start.elapsed().saturating_sub(message.at);
        let is_healthy = destination != self.plan.troubled && self.plan.is_always_served(destination);
        let is_timed = self.awaited.remove(&delivery) && is_calm && is_healthy;
        self.require(!is_timed || wait < MAX_WAIT, || format!("{message:?} waited {wait:?} for {name}"));
    }

    pub(super) fn died(&mut self, id: MessageId, destination: usize) {
        let message = self.messages[&id];
        self.require(message.rejected_by == Some(destination), || {
            format!("{message:?} was dead-lettered at {}", DESTINATIONS[destination])
        });
    }
}
