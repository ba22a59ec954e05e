//! An outbox, a relay with the settings of `init`, and a [`Webhook`].

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Message, MessageId, Receipt, Relay, RetryPolicy};
use tokio::time::Instant;

use super::receiver::{TIMEOUT, Webhook};
use crate::support::*;

pub(super) struct Scene {
    pub(super) store: TestStore,
    pub(super) webhook: Arc<Webhook>,
    pub(super) retry: RetryPolicy,
    relay: Option<Running>,
    seed: u64,
    keys: usize,
    /// The healthy messages, and since when a relay could have delivered each.
    healthy: Vec<(MessageId, Instant)>,
}

impl Scene {
    pub(super) fn new(webhook: Arc<Webhook>, seed: u64) -> Self {
        let retry = RetryPolicy::default();
        Self { store: database(1), webhook, retry, relay: None, seed, keys: 0, healthy: Vec::new() }
    }

    /// Starts the relay, after the previous one has stopped.
    pub(super) async fn restart(&mut self) {
        match self.relay.take() {
            Some(relay) => drop(relay.stop().await),
            None => self.healthy.iter_mut().for_each(|(_, since)| *since = Instant::now()),
        }

        self.seed += 1;
        let relay = Relay::recommended(Arc::new(self.store.other_view())).publisher(self.webhook.clone());
        self.relay = Some(start(relay.publish_timeout(TIMEOUT * 2).retry(self.retry).seed(self.seed)));
    }

    /// A message with its own key, which occupies a worker for this many milliseconds.
    pub(super) fn message(&mut self, event_type: &str, cost: u64, is_bad: bool) -> Message {
        self.keys += 1;
        let message = Message::new(event_type).aggregate("key", self.keys).header("cost", cost.to_string());
        if is_bad { message.header("bad", "yes") } else { message }
    }

    /// Enqueues messages of one event type. `is_bad` gets the index of each.
    pub(super) fn send(
        &mut self,
        count: usize,
        cost: u64,
        mut is_bad: impl FnMut(usize) -> bool,
    ) -> Vec<MessageId> {
        let messages: Vec<_> = (0..count).map(|index| self.message("e", cost, is_bad(index))).collect();
        self.enqueue(&messages)
    }

    pub(super) fn enqueue(&mut self, messages: &[Message]) -> Vec<MessageId> {
        let healthy = messages.iter().filter(|message| !message.headers().contains_key("bad"));
        self.healthy.extend(healthy.map(|message| (message.id(), Instant::now())));
        enqueue(&self.store, messages).iter().map(Receipt::id).collect()
    }

    /// Forgets the messages so far, and their waits.
    pub(super) fn forget(&mut self) {
        self.healthy.clear();
    }

    pub(super) async fn longest_wait(&self, limit: Duration) -> Duration {
        self.wait(100, limit).await
    }

    /// The time within which this percentage of the healthy messages has arrived. It waits up to `limit` for the others.
    pub(super) async fn wait(&self, percent: usize, limit: Duration) -> Duration {
        let deadline = Instant::now() + limit + secs(1);
        let arrival = |id: &MessageId| self.webhook.delivered_at(*id);
        while Instant::now() < deadline && self.healthy.iter().any(|(id, _)| arrival(id).is_none()) {
            pass(millis(500)).await;
        }

        let wait = |(id, since): &(_, Instant)| arrival(id).unwrap_or(deadline) - *since;
        let mut waits: Vec<_> = self.healthy.iter().map(wait).collect();
        waits.sort();
        waits[(waits.len() * percent).div_ceil(100) - 1]
    }
}
