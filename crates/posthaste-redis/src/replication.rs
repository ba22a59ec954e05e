//! Shares `WAIT` among the publishes of one connection.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use posthaste::{FailureCause, PublishError};
use tokio::sync::Mutex;

#[derive(Default)]
pub(crate) struct Replication {
    started: AtomicU64,
    completed: AtomicU64,
    is_working: AtomicBool,
    /// The outcome of the last `WAIT`. Locked while one runs.
    last: Mutex<Outcome>,
}

/// The numbers of replicas that a `WAIT` asked for and got.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outcome {
    pub(crate) required: u16,
    pub(crate) acknowledged: u16,
}

impl Outcome {
    fn is_success(self) -> bool {
        self.acknowledged >= self.required
    }
}

/// The number of the last `WAIT` that had completed when a publish began.
#[derive(Clone, Copy)]
pub(crate) struct Start(u64);

impl Replication {
    pub(crate) fn start(&self) -> Start {
        Start(self.completed.load(Ordering::SeqCst))
    }

    /// Whether the last `WAIT` succeeded. False on a new connection.
    pub(crate) fn is_working(&self) -> bool {
        self.is_working.load(Ordering::Relaxed)
    }

    /// Waits until the required replicas have every write that was answered before this call.
    ///
    /// `WAIT` blocks the connection, so callers share the first `WAIT` that starts after their call. If a `WAIT` has
    /// timed out since a publish began, that publish fails too, because another `WAIT` would not fit in the publish
    /// timeout.
    pub(crate) async fn wait<F: Future<Output = Result<Outcome, PublishError>>>(
        &self,
        start: Start,
        send_wait: impl FnOnce() -> F,
    ) -> Result<(), PublishError> {
        let started_before = self.started.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        let completed = self.completed.load(Ordering::SeqCst);
        let has_timed_out = completed > start.0 && !last.is_success();
        if completed <= started_before && !has_timed_out {
            let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
            *last = send_wait().await?;
            self.completed.store(number, Ordering::SeqCst);
            self.is_working.store(last.is_success(), Ordering::Relaxed);
        }

        if !last.is_success() {
            let Outcome { required, acknowledged } = *last;
            let reason = format!("WAIT timed out: {acknowledged} of {required} Redis replicas acknowledged");
            return Err(PublishError::unavailable(reason).with_cause(FailureCause::Timeout));
        }
        Ok(())
    }
}
