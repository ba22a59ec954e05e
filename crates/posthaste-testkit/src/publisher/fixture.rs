//! The fixture that a publisher provides to the conformance suite.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use posthaste::{Key, Publisher, Record};

/// An isolated destination for one test, such as a queue, topic or stream, and the publisher under test.
#[async_trait]
pub trait PublisherFixture: Send + Sync + 'static {
    /// Creates a running, empty destination.
    ///
    /// `None` skips the test: print the reason, or panic if skipping is not acceptable.
    async fn new() -> Option<Self>
    where
        Self: Sized;

    /// As [`new`](Self::new), with this publish timeout. The default ignores it.
    ///
    /// The suite asks for a short timeout where it waits for one to expire, and for a long one elsewhere, so that a
    /// slow machine fails no test.
    async fn with_timeout(_timeout: Duration) -> Option<Self>
    where
        Self: Sized,
    {
        Self::new().await
    }

    /// The publisher under test. Every call returns the same instance.
    fn publisher(&self) -> Arc<dyn Publisher>;

    /// The record fields and guarantees that the destination supports.
    fn capabilities(&self) -> Capabilities;

    /// The maximum duration of one publish, even during an outage. The suite adds a margin for slow machines.
    fn time_limit(&self) -> Duration;

    /// Returns every record that the destination has accepted, in arrival order, without consuming any.
    async fn arrived(&self) -> Vec<Arrival>;

    /// Makes the destination unavailable to the publisher.
    async fn break_down(&self, outage: Outage);

    /// Makes the destination available again.
    async fn heal(&self);

    /// Makes the destination refuse this record on every attempt, without affecting others. It may change the record
    /// (for example, to be too large or unroutable) or configure the destination.
    async fn spoil(&self, record: Record) -> Record;

    /// Makes the [target](Publisher::target) of the event type `broken` refuse every record, as a full queue or a missing
    /// topic does. Returns a publisher for which the event type `thing.happened` still works. The default, `None`,
    /// skips the tests of partial failure.
    async fn with_broken_target(&self) -> Option<Arc<dyn Publisher>> {
        None
    }
}

/// A kind of outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// Existing connections are closed, and new ones are refused.
    Refusing,
    /// Connections stay open but get no response, as with a network partition or a frozen broker.
    Silent,
}

impl Outage {
    /// Every kind of outage.
    pub const ALL: [Self; 2] = [Self::Refusing, Self::Silent];
}

/// The features that a destination supports besides payloads. Its publisher documents the unsupported ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Capabilities {
    /// The message id.
    pub message_id: bool,
    /// The event type, for example as a routing key or subject.
    pub event_type: bool,
    /// The key.
    pub key: bool,
    /// The content type.
    pub content_type: bool,
    /// Headers.
    pub headers: bool,
    /// Distinguishing a tombstone from an empty payload.
    pub tombstones: bool,
    /// The order of arrival within a key.
    pub order: bool,
    /// Payloads of 512 KiB.
    pub large_payloads: bool,
}

impl Capabilities {
    /// Support for every feature.
    pub const ALL: Self = Self {
        message_id: true,
        event_type: true,
        key: true,
        content_type: true,
        headers: true,
        tombstones: true,
        order: true,
        large_payloads: true,
    };
}

/// A record as received by the destination. Unsupported fields are `None`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Arrival {
    /// The broker's message id.
    pub message_id: Option<String>,
    /// The event type.
    pub event_type: Option<String>,
    /// The key.
    pub key: Option<Key>,
    /// The payload; `None` is a tombstone.
    pub payload: Option<Bytes>,
    /// The content type.
    pub content_type: Option<String>,
    /// The record's headers, excluding those added by the publisher or the destination.
    pub headers: BTreeMap<String, String>,
}
