//! Publishers that call a closure.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;

use super::Publisher;
use super::batch::{BatchOutcome, Batching};
use super::error::PublishError;
use crate::error::BoxError;
use crate::record::Record;

/// Creates a [`Publisher`] from an async closure.
///
/// An error of the closure counts as [`FailureClass::Failed`](crate::FailureClass::Failed) with the reason `handler failed`, whatever its text;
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

fn handler_error(error: BoxError) -> PublishError {
    match error.downcast::<PublishError>() {
        Ok(error) => *error,
        Err(source) => PublishError::failed(HANDLER_FAILED).with_source(source),
    }
}

const HANDLER_FAILED: &str = "handler failed";
pub(crate) const HANDLER_PANICKED: &str = "handler panicked";
pub(crate) const HANDLER_TIMED_OUT: &str = "handler timed out";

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
/// });
/// # let _: Box<dyn posthaste::Publisher> = Box::new(handler);
/// ```
pub fn publish_batch_fn<F, Fut, T, E>(batching: Batching, handler: F) -> PublishBatchFn<F>
where
    F: Fn(Vec<Arc<Record>>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<T, E>> + Send,
    T: Into<BatchOutcome>,
    E: Into<BoxError>,
{
    PublishBatchFn { batching, handler }
}

/// The publisher returned by [`publish_batch_fn`].
#[non_exhaustive]
pub struct PublishBatchFn<F> {
    batching: Batching,
    handler: F,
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
        result.map_or_else(|error| BatchOutcome::Failed(handler_error(error.into())), Into::into)
    }
}
