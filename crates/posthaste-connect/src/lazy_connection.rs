//! A connection that concurrent publishes share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use posthaste::PublishError;
use tokio::sync::OnceCell;

type Attempt<C> = Arc<OnceCell<Result<Arc<C>, String>>>;

/// A connection that is opened on first use and replaced once it is unusable.
///
/// Concurrent callers share one attempt to connect, and its result. The relay's circuit breaker paces the attempts.
pub struct LazyConnection<C> {
    /// `None` after [`close`](Self::close).
    current: Mutex<Option<Attempt<C>>>,
}

impl<C> Default for LazyConnection<C> {
    fn default() -> Self {
        Self { current: Mutex::new(Some(Arc::default())) }
    }
}

impl<C> LazyConnection<C> {
    /// Returns the current connection if it is usable, or else a new one.
    ///
    /// # Errors
    /// The destination is unavailable, for the reason that `connect` gave or because this was closed.
    ///
    /// # Cancel safety
    /// If the caller that is connecting is dropped, another one takes over.
    pub async fn get<F: Future<Output = Result<C, String>>>(
        &self,
        is_usable: fn(&C) -> bool,
        connect: impl FnOnce() -> F,
    ) -> Result<Arc<C>, PublishError> {
        let attempt = {
            let mut current = self.lock();
            let attempt =
                current.as_mut().ok_or_else(|| PublishError::unavailable("the publisher is closed"))?;
            match attempt.get() {
                Some(Ok(connection)) if is_usable(connection) => return Ok(connection.clone()),
                Some(_) => *attempt = Arc::default(),
                None => {}
            }
            attempt.clone()
        };

        // Boxed, so that the state of a handshake does not enlarge the future of every publish.
        let result = attempt.get_or_init(|| async { Box::pin(connect()).await.map(Arc::new) }).await;
        result.clone().map_err(PublishError::unavailable)
    }

    /// Makes the next use open a new connection, and returns the current one if there is one.
    pub fn reset(&self) -> Option<Arc<C>> {
        let mut current = self.lock();
        let attempt = std::mem::take(current.as_mut()?);
        attempt.get()?.clone().ok()
    }

    /// Refuses further use, and returns the connection if there is one.
    pub fn close(&self) -> Option<Arc<C>> {
        let mut current = self.lock();
        let attempt = current.take()?;
        attempt.get()?.clone().ok()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Attempt<C>>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
