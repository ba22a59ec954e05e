//! One outbox or many, whose relays form a group.

use std::sync::Arc;

use posthaste::{Message, MessageId, Receipt, RelayBuilder, RelayGroup, State};

use super::{Receiver, Running, TestStore, count, database, enqueue, relay, start};

pub(crate) struct Outboxes {
    pub(crate) stores: Vec<TestStore>,
}

impl Outboxes {
    pub(crate) fn new(outboxes: usize) -> Self {
        Self { stores: (0..outboxes).map(|_| database(4)).collect() }
    }

    /// Enqueues into the outbox with this number, modulo their count.
    pub(crate) fn enqueue(&self, outbox: usize, messages: &[Message]) -> Vec<MessageId> {
        enqueue(&self.stores[outbox % self.stores.len()], messages).iter().map(Receipt::id).collect()
    }

    /// Starts one process. Its relays share the publisher.
    pub(crate) fn start(
        &self,
        receiver: &Receiver,
        configure: impl Fn(RelayBuilder) -> RelayBuilder,
    ) -> Vec<Running> {
        let receiver = Arc::new(receiver.clone());
        self.start_with(|store| configure(relay(store, &receiver)))
    }

    pub(crate) fn start_with(&self, relay: impl Fn(&TestStore) -> RelayBuilder) -> Vec<Running> {
        let group = RelayGroup::new();
        self.stores.iter().map(|store| start(relay(&store.other_view()).group(&group))).collect()
    }

    pub(crate) fn dead(&self) -> usize {
        self.stores.iter().map(|store| count(store, State::Dead)).sum()
    }
}
