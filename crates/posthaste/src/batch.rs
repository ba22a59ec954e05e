//! Publishing several records in one request.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::error::{BoxError, Error};
use crate::publisher::{PublishError, Publisher, handler_error};
use crate::record::Record;
use crate::validate::MAX_DELAY;

/// The batches that a publisher takes. See [`Publisher::batching`].
///
/// **Audience:** publisher authors, and applications that write a handler.
///
/// All records of a batch have the same [target](Publisher::target).
///
/// ```
/// use posthaste::{BatchKeys, Batching};
///
/// let batching = Batching::new(100, BatchKeys::Runs).max_bytes(1024 * 1024);
/// assert_eq!(batching.max_records, 100);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct Batching {
    /// The maximum number of records in a batch.
    pub max_records: usize,
    /// The keys that a batch may hold.
    pub keys: BatchKeys,
    /// The maximum sum of [`Record::size`] in a batch. A larger record is published alone.
    pub max_bytes: usize,
    /// How long a record may wait for its batch to fill.
    pub linger: Duration,
}

impl Batching {
    /// Batches of up to `max_records`, without a limit on bytes, that never wait to fill.
    pub const fn new(max_records: usize, keys: BatchKeys) -> Self {
        Self { max_records, keys, max_bytes: usize::MAX, linger: Duration::ZERO }
    }

    /// Limits the sum of [`Record::size`] in a batch.
    ///
    /// If the destination limits the encoded size, the publisher can also send only the records that fit, and return
    /// [`BatchOutcome::prefix`].
    pub const fn max_bytes(mut self, bytes: usize) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Lets a record wait up to this long, from when the relay read it, for its batch to fill. That saves requests at
    /// low rates, and adds as much latency.
    pub const fn linger(mut self, linger: Duration) -> Self {
        self.linger = linger;
        self
    }

    pub(crate) fn check(&self, destination: &str) -> Result<(), Error> {
        let problem = match *self {
            Self { max_records: 0, .. } => "have a max_records of 0; it must be at least 1",
            Self { max_bytes: 0, .. } => "have a max_bytes of 0; it must be at least 1",
            Self { linger, .. } if linger > MAX_DELAY => "linger for longer than ten years",
            _ => return Ok(()),
        };
        Err(Error::invalid_input(format!("the batches of `{destination}` {problem}")))
    }
}

/// The keys that a batch may hold. Records without a key can always share a batch with each other.
///
/// **Audience:** publisher authors, and applications that write a handler.
///
/// A *run* is a sequence of consecutive records of one key. Allow runs only if the destination accepts all of a batch or
/// a prefix of it, and keeps its order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum BatchKeys {
    /// At most one record of each key, for a destination that can refuse one record and accept the next.
    OnePerKey,
    /// A run of each of several keys.
    Runs,
    /// A run of one key, or only records without a key.
    OneRun,
}

/// The result of [`Publisher::publish_batch`].
///
/// **Audience:** publisher authors, and applications that write a handler.
#[derive(Debug)]
#[non_exhaustive]
#[must_use]
pub enum BatchOutcome {
    /// The destination accepted every record.
    Accepted,
    /// The results of the first records, in order. Each failure is treated as if its record had been published alone.
    ///
    /// The records without a result were not sent, and go into a later batch at no cost. So does a record that follows a
    /// failed record of its key, whatever its result. An empty list counts as a failure of the batch.
    Each(Vec<Result<(), PublishError>>),
    /// The batch failed as a whole, so no record counts as published.
    ///
    /// No attempt is counted either. The relay sends the records again in ever smaller batches, until the one at fault, if
    /// any, fails alone.
    Failed(PublishError),
}

impl BatchOutcome {
    /// The first `accepted` records were accepted, the next one failed if there is an `error`, and the rest were not sent.
    pub fn prefix(accepted: usize, error: Option<PublishError>) -> Self {
        Self::Each((0..accepted).map(|_| Ok(())).chain(error.map(Err)).collect())
    }

    /// The result of the first record, for a [`Publisher::publish`] that sends a batch of one.
    ///
    /// # Errors
    /// The batch or its first record failed.
    pub fn into_first(self) -> Result<(), PublishError> {
        match self {
            Self::Accepted => Ok(()),
            Self::Each(results) => results.into_iter().next().unwrap_or_else(|| Err(no_results())),
            Self::Failed(error) => Err(error),
        }
    }
}

pub(crate) fn no_results() -> PublishError {
    PublishError::failed("the publisher returned no result for a batch")
}

impl From<()> for BatchOutcome {
    fn from((): ()) -> Self {
        Self::Accepted
    }
}

impl From<Result<(), PublishError>> for BatchOutcome {
    fn from(result: Result<(), PublishError>) -> Self {
        result.map_or_else(Self::Failed, Self::from)
    }
}

/// Creates a [`Publisher`] from an async closure that handles a batch.
///
/// The closure returns `Ok(())` if it handled every record, or `Ok` of a [`BatchOutcome`] to report single records. An
/// error [fails the batch](BatchOutcome::Failed), and is classified as for [`publish_fn`](crate::publish_fn).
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
