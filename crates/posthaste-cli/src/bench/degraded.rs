//! Drains under adverse conditions. `--messages` always counts the messages that are delivered.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clap::ValueEnum;
use posthaste::{
    Destination, LeaseRequest, Message, PublishError, Publisher, Record, RelayBuilder, RelayId, RetryPolicy,
};
use serde::{Deserialize, Serialize};

use super::destination::Noting;
use super::drafts::{Drafts, EVENT_TYPE, HELD_UP, number_of};
use super::ground::Ground;
use crate::failure::Failure;

/// The delay of a delayed message, and the backoff of a failed one.
const DELAY: Duration = Duration::from_millis(1);
/// The size of the blocked backlog, as a multiple of the delivered messages.
const BACKLOG_FACTOR: u64 = 10;
const ACTIVE: &str = "active";
const PAUSED: &str = "paused";
/// The event type and aggregate type of messages that must not be delivered.
const STUCK: &str = "bench.stuck";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Degraded {
    /// Every message has a delay that has expired
    Delayed,
    /// 10 % of the messages fail once
    Failing,
    /// One more key is blocked and has a backlog of ten times --messages
    BlockedKey,
    /// A second destination is paused and has as many messages
    Paused,
}

impl Degraded {
    /// The number of rows to enqueue.
    pub(super) fn rows(self, messages: u64) -> u64 {
        messages
            * match self {
                Self::Delayed | Self::Failing => 1,
                Self::BlockedKey => BACKLOG_FACTOR + 1,
                Self::Paused => 2,
            }
    }

    /// The message in a row. Undeliverable ones carry a number out of range, so publishing one fails the run.
    pub(super) fn message(self, row: u64, messages: u64, drafts: &Drafts) -> Message {
        let stuck = |key: Option<u64>| {
            let message = Message::new(STUCK).payload(drafts.payload(messages + row));
            match key {
                Some(key) => message.aggregate(STUCK, key),
                None => message,
            }
        };
        let backlog = messages * BACKLOG_FACTOR;
        match self {
            Self::Delayed => drafts.message(row).delay(DELAY),
            Self::Failing => drafts.message(row),
            Self::BlockedKey if row == 0 => stuck(Some(0)).delay(HELD_UP),
            Self::BlockedKey if row < backlog => stuck(Some(0)),
            Self::BlockedKey => drafts.message(row - backlog),
            Self::Paused if row.is_multiple_of(2) => stuck(drafts.key(row / 2)),
            Self::Paused => drafts.message(row / 2),
        }
    }

    /// The number of retries in a correct run.
    pub(super) fn retries(self, messages: u64) -> u64 {
        if self == Self::Failing { (0..messages).filter(|number| fails(*number)).count() as u64 } else { 0 }
    }

    /// Prepares a filled outbox.
    pub(super) async fn prepare(self, ground: &dyn Ground) -> Result<(), Failure> {
        if self == Self::Paused {
            // Only a destination that a relay has served can be paused.
            let (store, relay) = (ground.store()?, RelayId::random());
            let request = LeaseRequest::new(relay, Duration::from_mins(1));
            store.lease(&LeaseRequest { destinations: vec![PAUSED.to_owned()], ..request }).await?;
            store.leave(relay).await?;
            ground.admin()?.set_paused(PAUSED, true).await?;
        }
        tokio::time::sleep(DELAY).await;
        Ok(())
    }

    /// Gives a relay its destinations.
    pub(super) fn configure(self, builder: RelayBuilder, noting: Noting) -> RelayBuilder {
        match self {
            Self::Delayed | Self::BlockedKey => builder.publisher(noting),
            Self::Failing => builder.publisher(FailingOnce(noting)).retry(RetryPolicy::fixed(DELAY)),
            Self::Paused => builder
                .destination(Destination::new(ACTIVE, noting.clone()))
                .destination(Destination::new(PAUSED, noting))
                .route(EVENT_TYPE, ACTIVE)
                .route(STUCK, PAUSED),
        }
    }
}

/// Picks one message of every ten, at a varying offset so that the failures spread over all keys.
fn fails(number: u64) -> bool {
    fastrand::Rng::with_seed(number / 10).u64(..10) == number % 10
}

struct FailingOnce(Noting);

#[async_trait]
impl Publisher for FailingOnce {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        if record.attempts == 0 && record.payload.as_deref().and_then(number_of).is_some_and(fails) {
            return Err(PublishError::failed("failure injected by the benchmark"));
        }
        self.0.publish(record).await
    }
}
