//! The publisher trait and its errors.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;

use crate::batch::{BatchOutcome, Batching};
use crate::error::BoxError;
use crate::record::Record;
use crate::retry::RetryPolicy;

/// A destination or handler that records are published to.
///
/// **Audience:** publisher authors. Applications pass a publisher to the relay, or create one with [`publish_fn`].
///
/// Return `Ok` only after the destination has accepted the record, for example with a broker acknowledgement or a 2xx
/// response. The relay then marks it processed. `publisher_conformance!` in `posthaste-testkit` tests this contract.
///
/// # Cancel safety
/// The relay drops the future when the publish timeout expires, when its lease is lost, and when a shutdown is
/// abandoned. The record may then be published again.
#[async_trait]
pub trait Publisher: Send + Sync + 'static {
    /// Publishes one record. The relay calls it concurrently, but never for two records of the same key.
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError>;

    /// The batches that [`publish_batch`](Self::publish_batch) takes. The relay asks once, when it is built. With the
    /// default, `None`, it publishes one record at a time.
    fn batching(&self) -> Option<Batching> {
        None
    }

    /// Publishes records in one request. The records of each key are in order, and no other call has any of their keys.
    ///
    /// The relay calls it for two or more records, and [`publish`](Self::publish) for a single one, such as a retry. A
    /// batch takes one slot of `max_in_flight` and has one publish timeout. The default publishes the records one after
    /// another, until one fails.
    async fn publish_batch(&self, records: &[Arc<Record>]) -> BatchOutcome {
        for (accepted, record) in records.iter().enumerate() {
            if let Err(error) = self.publish(record.clone()).await {
                return BatchOutcome::prefix(accepted, Some(error));
            }
        }
        BatchOutcome::Accepted
    }

    /// The failure to report when the relay's publish timeout expires.
    ///
    /// The default counts a failed attempt, which suits a handler that hangs on one record. A publisher for a server
    /// should return [`PublishError::unavailable`], so that a hung server dead-letters nothing.
    fn timeout_error(&self) -> PublishError {
        PublishError::failed(HANDLER_TIMED_OUT)
    }

    /// The name of the part of the destination that receives a record and can fail alone, such as a URL path, a topic
    /// partition or a routing key. The default, `None`, treats the destination as one part.
    ///
    /// The relay backs off and limits concurrency for each target separately, as [`FailureScope`] describes. It calls
    /// this for every record that it reads, so it must be cheap and must not block. The name is logged and shown to
    /// operators, so it must not contain a secret.
    fn target(&self, _record: &Record) -> Option<String> {
        None
    }

    /// The time within which the destination must answer, usually the publisher's own timeout. The relay's publish timeout
    /// applies if it is shorter.
    ///
    /// With a limit, the relay finds the concurrency that the destination can sustain: it starts with a few publishes, adds
    /// more while answers come well within the limit, and reduces them after timeouts and throttling. With the default,
    /// `None`, it starts with `max_in_flight`.
    fn latency_limit(&self) -> Option<Duration> {
        None
    }

    /// Checks, without publishing, that the destination can be reached. The default checks nothing.
    ///
    /// A relay that has left its lanes to another relay calls it to learn when to take them back.
    async fn probe(&self) -> Result<(), PublishError> {
        Ok(())
    }

    /// A number that changes whenever the publisher takes new settings, such as reloaded credentials. Within a second, the
    /// relay then ends the pauses of the destination and its targets. It is called often, so it must be cheap.
    fn revision(&self) -> u64 {
        0
    }
}

impl<P: Publisher + ?Sized> Publisher for Arc<P> {
    // Written without `#[async_trait]`, which would box the future a second time.
    fn publish<'this, 'future>(
        &'this self,
        record: Arc<Record>,
    ) -> BoxFuture<'future, Result<(), PublishError>>
    where
        'this: 'future,
        Self: 'future,
    {
        P::publish(self, record)
    }

    fn batching(&self) -> Option<Batching> {
        P::batching(self)
    }

    fn publish_batch<'this, 'records, 'future>(
        &'this self,
        records: &'records [Arc<Record>],
    ) -> BoxFuture<'future, BatchOutcome>
    where
        'this: 'future,
        'records: 'future,
        Self: 'future,
    {
        P::publish_batch(self, records)
    }

    fn timeout_error(&self) -> PublishError {
        P::timeout_error(self)
    }

    fn target(&self, record: &Record) -> Option<String> {
        P::target(self, record)
    }

    fn latency_limit(&self) -> Option<Duration> {
        P::latency_limit(self)
    }

    fn probe<'this, 'future>(&'this self) -> BoxFuture<'future, Result<(), PublishError>>
    where
        'this: 'future,
        Self: 'future,
    {
        P::probe(self)
    }

    fn revision(&self) -> u64 {
        P::revision(self)
    }
}

/// Why a record was not published. The class decides how the relay retries.
///
/// **Audience:** publisher authors, and applications that write a handler or classify failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FailureClass {
    /// The destination is down. It is paused with backoff; no attempt is counted.
    Unavailable,
    /// The destination is overloaded or rate-limited. Otherwise like `Unavailable`.
    Throttled {
        /// How long to pause, or `None` for the relay's own backoff.
        retry_after: Option<Duration>,
    },
    /// This record failed; it is retried with backoff until it reaches the attempt limit.
    Failed,
    /// This record can never be published; it is dead-lettered immediately.
    Rejected,
}

/// The extent of a failure, where its class does not imply it. See [`PublishError::with_scope`].
///
/// **Audience:** publisher authors, and applications that write a handler or classify failures.
///
/// Without a scope, `Unavailable` and `Throttled` pause the whole destination, and `Failed` counts an attempt. A scope
/// has no effect on `Rejected`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureScope {
    /// The record's [target](Publisher::target) currently accepts nothing, for example because its queue is full or it
    /// has a rate limit. Its records wait while the relay probes it with one at a time. Other targets continue.
    ///
    /// With [`PublishError::failed`], attempts count once the grace period is over, or if `max_attempts` is explicit.
    Target,
    /// Either the record or its target is at fault, as with HTTP 500 or a timeout. If the target accepts other records,
    /// only this record's key waits. If it accepts none, that is an outage of the target.
    ///
    /// | Class | Counts an attempt |
    /// |---|---|
    /// | `Failed` | if other records are accepted, the [grace period](crate::RelayBuilder::grace_period) is over, or `max_attempts` is explicit |
    /// | `Unavailable` | if other records are accepted and `max_attempts` is explicit |
    /// | `Throttled` | never |
    Unknown,
}

/// A failed publish.
///
/// **Audience:** publisher authors, and applications that write a handler or classify failures.
///
/// Its reason is logged, stored with the message and shown to operators, so it must not contain a payload or a secret.
/// The [source](Self::with_source) is passed only to callbacks and observers.
///
/// ```
/// use posthaste::PublishError;
///
/// let error = PublishError::failed("unroutable");
/// assert_eq!(error.reason(), "unroutable");
/// ```
#[derive(Debug)]
pub struct PublishError {
    class: FailureClass,
    reason: Cow<'static, str>,
    source: Option<BoxError>,
    exemption: Option<Exemption>,
    scope: Option<FailureScope>,
    retry_after: Option<Duration>,
}

/// Why a failure costs no attempt, and the delay before the next try.
#[derive(Debug, Clone, Copy)]
enum Exemption {
    Backpressure(Duration),
    GracePeriod(Duration),
}

impl PublishError {
    /// Creates an error. The reason must not contain a payload or a secret.
    pub fn new(class: FailureClass, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { class, reason: reason.into(), source: None, exemption: None, scope: None, retry_after: None }
    }

    /// The destination is down.
    pub fn unavailable(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Unavailable, reason)
    }

    /// The destination is overloaded or rate-limited.
    pub fn throttled(retry_after: Option<Duration>, reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Throttled { retry_after }, reason)
    }

    /// This record failed, and may succeed later.
    pub fn failed(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Failed, reason)
    }

    /// This record can never be published.
    pub fn rejected(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Rejected, reason)
    }

    /// The destination cannot take this record now but may take others, for example because one queue is full.
    ///
    /// The record is retried after `retry_after` and no attempt is counted. Only its key waits. The class is
    /// [`FailureClass::Failed`].
    pub fn backpressure(retry_after: Duration, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { exemption: Some(Exemption::Backpressure(retry_after)), ..Self::failed(reason) }
    }

    /// This record failed for a reason that is expected to pass, for example because a binding does not exist yet.
    ///
    /// The relay treats it as [`backpressure`](Self::backpressure), unless the retry policy has an explicit
    /// [`max_attempts`](RetryPolicy::max_attempts). The publisher decides when the grace period ends.
    pub fn within_grace_period(retry_after: Duration, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { exemption: Some(Exemption::GracePeriod(retry_after)), ..Self::failed(reason) }
    }

    /// The delay before the next try, if this failure is retried under `policy` without counting an attempt.
    pub fn uncounted_retry(&self, policy: &RetryPolicy) -> Option<Duration> {
        match self.exemption.filter(|_| self.class == FailureClass::Failed)? {
            Exemption::Backpressure(delay) => Some(delay),
            Exemption::GracePeriod(delay) => (!policy.has_explicit_limit()).then_some(delay),
        }
    }

    /// Adds the original error for callbacks and observers. It is neither logged nor stored.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<BoxError>) -> Self {
        self.source = Some(source.into());
        self
    }

    /// Sets the extent of the failure.
    ///
    /// ```
    /// use posthaste::{FailureScope, PublishError};
    ///
    /// let error = PublishError::unavailable("the partition has no leader").with_scope(FailureScope::Target);
    /// ```
    #[must_use]
    pub fn with_scope(mut self, scope: FailureScope) -> Self {
        self.scope = Some(scope);
        self
    }

    /// Sets the minimum delay before the record is tried again, as the destination asked. The relay waits at most 24 hours.
    #[must_use]
    pub fn with_retry_after(mut self, delay: Duration) -> Self {
        self.retry_after = Some(delay);
        self
    }

    /// The extent of the failure, if the publisher set one.
    pub fn scope(&self) -> Option<FailureScope> {
        self.scope
    }

    /// The delay that the destination asked for, if any.
    pub fn retry_after(&self) -> Option<Duration> {
        match self.class {
            FailureClass::Throttled { retry_after } => retry_after.max(self.retry_after),
            _ => self.retry_after,
        }
    }

    /// The failure class.
    pub fn class(&self) -> FailureClass {
        self.class
    }

    /// The reason that is stored with the message.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Applies the user's classification, which replaces the publisher's scope if it differs.
    pub(crate) fn set_class(&mut self, class: FailureClass) {
        if std::mem::replace(&mut self.class, class) != class {
            self.scope = None;
        }
    }
}

impl fmt::Display for PublishError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for PublishError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.source.as_deref().map(|source| source as &(dyn std::error::Error + 'static))
    }
}

/// Creates a [`Publisher`] from an async closure.
///
/// An error of the closure counts as [`FailureClass::Failed`] with the reason `handler failed`, whatever its text;
/// a [`PublishError`] is passed through unchanged.
///
/// ```
/// use posthaste::{PublishError, publish_fn};
///
/// let handler = publish_fn(|record| async move {
///     if record.event_type == "order.created" { Ok(()) } else { Err(PublishError::rejected("unknown event type")) }
/// });
/// # let _: Box<dyn posthaste::Publisher> = Box::new(handler);
/// ```
pub fn publish_fn<F, Fut, E>(handler: F) -> PublishFn<F>
where
    F: Fn(Arc<Record>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>> + Send,
    E: Into<BoxError>,
{
    PublishFn(handler)
}

/// The publisher returned by [`publish_fn`].
pub struct PublishFn<F>(F);

impl<F> fmt::Debug for PublishFn<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PublishFn")
    }
}

#[async_trait]
impl<F, Fut, E> Publisher for PublishFn<F>
where
    F: Fn(Arc<Record>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>> + Send,
    E: Into<BoxError>,
{
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        (self.0)(record).await.map_err(|error| handler_error(error.into()))
    }
}

pub(crate) fn handler_error(error: BoxError) -> PublishError {
    match error.downcast::<PublishError>() {
        Ok(error) => *error,
        Err(source) => PublishError::failed(HANDLER_FAILED).with_source(source),
    }
}

pub(crate) const HANDLER_FAILED: &str = "handler failed";
pub(crate) const HANDLER_PANICKED: &str = "handler panicked";
pub(crate) const HANDLER_TIMED_OUT: &str = "handler timed out";
