//! Relays with two destinations.

use std::sync::Arc;

use posthaste::{Destination, Message, MessageId, Relay, RelayBuilder};
use posthaste_testkit::ScriptedPublisher;

use super::{TestStore, enqueue, many};

/// Two destinations, each with its own log.
#[derive(Clone, Default)]
pub(crate) struct Two {
    pub(crate) a: ScriptedPublisher,
    pub(crate) b: ScriptedPublisher,
}

impl Two {
    /// A relay that sends `a.*` to `a` and `b.*` to `b`.
    pub(crate) fn relay(&self, store: &TestStore) -> RelayBuilder {
        self.relay_with(store, |a| a, |b| b)
    }

    /// Like [`relay`](Self::relay), with settings for each destination.
    pub(crate) fn relay_with(
        &self,
        store: &TestStore,
        a: impl FnOnce(Destination) -> Destination,
        b: impl FnOnce(Destination) -> Destination,
    ) -> RelayBuilder {
        builder(store)
            .destination(a(Destination::new("a", self.a.clone())))
            .destination(b(Destination::new("b", self.b.clone())))
            .route("a.*", "a")
            .route("b.*", "b")
    }
}

/// A relay with a fixed name and seed, and no destinations.
pub(crate) fn builder(store: &TestStore) -> RelayBuilder {
    Relay::recommended(Arc::new(store.clone())).name("tested").seed(7)
}

/// A message for `a`.
pub(crate) fn to_a() -> Message {
    super::unkeyed("a.created")
}

/// A message for `b`.
pub(crate) fn to_b() -> Message {
    super::unkeyed("b.created")
}

/// Enqueues `count` messages in one transaction.
pub(crate) fn enqueue_many(
    store: &TestStore,
    count: usize,
    message: impl Fn(usize) -> Message,
) -> Vec<MessageId> {
    enqueue(store, &many(count, message)).iter().map(posthaste::Receipt::id).collect()
}
