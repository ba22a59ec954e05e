//! Publishers that call a closure.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;

use super::Publisher;
use super::batch::{BatchOutcome, Batching};
use super::error::{FailureScope, PublishError, timed_out};
use super::payload::InvalidPayload;
use super::wrapped;
use crate::error::BoxError;
use crate::record::Record;

/// Creates a [`Publisher`] from an async closure. Most services want [`Handlers`](crate::Handlers) instead, because by default
/// this closure gets 256 calls at once, and 10 s for each.
///
/// An error of the closure counts as [`FailureClass::Failed`](crate::FailureClass::Failed) with the reason `handler failed`, whatever its text;
/// a [`PublishError`] is passed through unchanged.
///
/// Call [`detect_outages`](PublishFn::detect_outages) if the closure depends on another service. Without it, every failure
/// counts an attempt, so an outage of a few seconds dead-letters messages.
///
/// ```
/// use posthaste::{PublishError, publish_fn};
///
/// let handler = publish_fn(|record| async move {
///     if record.event_type == "order.created" { Ok(()) } else { Err(PublishError::rejected("unknown event type")) }
/// })
/// .detect_outages();
/// # let _: Box<dyn posthaste::Publisher> = Box::new(handler);
/// ```
pub fn publish_fn<F, Fut, E>(handler: F) -> PublishFn<F>
where
    F: Fn(Arc<Record>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>> + Send,
    E: Into<BoxError>,
{
    PublishFn { handler, outages: Outages::Ignored }
}

/// The publisher returned by [`publish_fn`].
pub struct PublishFn<F> {
    handler: F,
    outages: Outages,
}

impl<F> PublishFn<F> {
    /// Treats the handler's errors and timeouts like HTTP 500 from a webhook.
    ///
    /// While no message succeeds, that is an outage, and no attempt counts. A message that fails while others succeed uses
    /// its attempts and is dead-lettered. Attempts also count after the [grace period](crate::RelayBuilder::grace_period),
    /// if [`max_attempts`](crate::RetryPolicy::max_attempts) is set, and for a panic.
    ///
    /// It applies to [`PublishError::failed`] too. Any other [`PublishError`] keeps its meaning.
    #[must_use]
    pub fn detect_outages(self) -> Self {
        Self { outages: Outages::Detected, ..self }
    }
}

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
        let result = (self.handler)(record).await;
        result.map_err(|error| self.outages.apply(handler_error(error.into())))
    }

    fn timeout_error(&self) -> PublishError {
        self.outages.apply(timed_out())
    }
}

/// Whether the failures of a handler may be an outage.
#[derive(Clone, Copy)]
pub(crate) enum Outages {
    Ignored,
    Detected,
}

impl Outages {
    pub(crate) fn apply(self, error: PublishError) -> PublishError {
        match self {
            Self::Detected if error.always_counts() => error.with_scope(FailureScope::Unknown),
            _ => error,
        }
    }
}

/// As [`handler_error`], but a rejection also counts inside another error.
pub(crate) fn typed_handler_error(error: BoxError) -> PublishError {
    if !error.is::<PublishError>()
        && let Some(reason) = wrapped::find_rejection(&*error)
    {
        return PublishError::rejected(reason).with_source(error);
    }
    handler_error(error)
}

fn handler_error(error: BoxError) -> PublishError {
    match error.downcast::<PublishError>() {
        Ok(error) => *error,
        Err(source) => {
            let error = match InvalidPayload::find(&*source) {
                Some(invalid) => invalid.rejection(),
                None => PublishError::failed(HANDLER_FAILED),
            };
            error.with_source(source)
        }
    }
}

const HANDLER_FAILED: &str = "handler failed";
pub(crate) const HANDLER_PANICKED: &str = "handler panicked";

/// Creates a [`Publisher`] from an async closure that handles a batch.
///
/// The closure returns `Ok(())` if it handled every record, or `Ok` of a [`BatchOutcome`] to report single records. An
/// error [fails the batch](BatchOutcome::Failed), and is classified as for [`publish_fn`].
///
/// ```
/// use posthaste::{BatchKeys, Batching, BoxError, publish_batch_fn};
///
/// let handler = publish_batch_fn(Batching::new(500, BatchKeys::Runs), |records| async move {
///     println!("indexing {} records in one transaction", records.len());
///     Ok::<_, BoxError>(())
/// })
/// .detect_outages();
/// # let _: Box<dyn posthaste::Publisher> = Box::new(handler);
/// ```
pub fn publish_batch_fn<F, Fut, T, E>(batching: Batching, handler: F) -> PublishBatchFn<F>
where
    F: Fn(Vec<Arc<Record>>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<T, E>> + Send,
    T: Into<BatchOutcome>,
    E: Into<BoxError>,
{
    PublishBatchFn { batching, handler, outages: Outages::Ignored }
}

/// The publisher returned by [`publish_batch_fn`].
#[non_exhaustive]
pub struct PublishBatchFn<F> {
    batching: Batching,
    handler: F,
    outages: Outages,
}

impl<F> PublishBatchFn<F> {
    /// As [`PublishFn::detect_outages`]. It also applies to the errors in a [`BatchOutcome`].
    #[must_use]
    pub fn detect_outages(self) -> Self {
        Self { outages: Outages::Detected, ..self }
    }
}

impl<F> fmt::Debug for PublishBatchFn<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PublishBatchFn").field(&self.batching).finish()
    }
}

#[async_trait]
impl<F, Fut, T, E> Publisher for PublishBatchFn<F>
where
    F: Fn(Vec<Arc<Record>>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<T, E>> + Send,
    T: Into<BatchOutcome>,
    E: Into<BoxError>,
{
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        self.publish_batch(&[record]).await.into_first()
    }

    fn batching(&self) -> Option<Batching> {
        Some(self.batching)
    }

    async fn publish_batch(&self, records: &[Arc<Record>]) -> BatchOutcome {
        let result = (self.handler)(records.to_vec()).await;
        let outcome: BatchOutcome = match result {
            Ok(outcome) => outcome.into(),
            Err(error) => BatchOutcome::Failed(handler_error(error.into())),
        };

        let apply = |error| self.outages.apply(error);
        match outcome {
            BatchOutcome::Accepted => BatchOutcome::Accepted,
            BatchOutcome::Each(results) => {
                BatchOutcome::Each(results.into_iter().map(|result| result.map_err(apply)).collect())
            }
            BatchOutcome::Failed(error) => BatchOutcome::Failed(apply(error)),
        }
    }

    fn timeout_error(&self) -> PublishError {
        self.outages.apply(timed_out())
    }
}
