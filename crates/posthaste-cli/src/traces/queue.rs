//! The bounded queue of finished spans, and the task that exports them in batches.
//!
//! The SDK's batch processor exports on a thread without a Tokio runtime, which the transports need. It also logs every
//! failure, and has no timeout for a batch.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use super::settings::Batches;
use super::transport::Transport;

const WARNING_INTERVAL: Duration = Duration::from_mins(1);
const QUEUE_FULL: &str = "the queue is full; raise OTEL_BSP_MAX_QUEUE_SIZE, or sample fewer traces";

/// Takes spans without waiting, and drops them if it is full. A shutdown closes it, which lets the task end.
#[derive(Debug)]
pub(super) struct Queue {
    sender: Mutex<Option<Sender<SpanData>>>,
    overflowed: Arc<AtomicUsize>,
}

pub(super) fn start(batches: Batches, transport: Transport) -> (Queue, JoinHandle<()>) {
    let (sender, receiver) = mpsc::channel(batches.max_queued);
    let queue = Queue { sender: Mutex::new(Some(sender)), overflowed: Arc::default() };
    let task = tokio::spawn(export(receiver, batches, transport, queue.overflowed.clone()));
    (queue, task)
}

impl SpanProcessor for Queue {
    fn on_start(&self, _span: &mut Span, _parent: &Context) {}

    fn on_end(&self, span: SpanData) {
        let sender = self.sender.lock().unwrap_or_else(PoisonError::into_inner);
        if sender.as_ref().is_some_and(|sender| sender.try_send(span).is_err()) {
            self.overflowed.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _timeout: Duration) -> OTelSdkResult {
        self.sender.lock().unwrap_or_else(PoisonError::into_inner).take();
        Ok(())
    }
}

async fn export(
    mut spans: Receiver<SpanData>,
    batches: Batches,
    transport: Transport,
    overflowed: Arc<AtomicUsize>,
) {
    let mut losses = Losses::default();
    while let Some(batch) = next_batch(&mut spans, batches).await {
        let size = batch.len();
        let result = timeout(batches.timeout, transport.send(batch)).await;
        let result = result.unwrap_or_else(|_| Err("timed out".to_owned()));
        losses.add(overflowed.swap(0, Ordering::Relaxed), QUEUE_FULL);
        if let Err(reason) = result {
            // At exit, drop the remaining spans after the first failure.
            if spans.is_closed() {
                losses.add(size + spans.len(), &reason);
                break;
            }
            losses.add(size, &reason);
        }
        if losses.logged_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            losses.log();
        }
    }
    losses.log();
}

/// Waits for a batch that is full, due or the last. Returns `None` once the queue is closed and empty.
async fn next_batch(spans: &mut Receiver<SpanData>, batches: Batches) -> Option<Vec<SpanData>> {
    let mut batch = vec![spans.recv().await?];
    let due = Instant::now() + batches.delay;
    loop {
        // With a full batch, this is zero and nothing is received.
        let capacity = batches.max_size - batch.len();
        if timeout_at(due, spans.recv_many(&mut batch, capacity)).await.unwrap_or(0) == 0 {
            return Some(batch);
        }
    }
}

/// The spans that were dropped since the last warning.
#[derive(Default)]
struct Losses {
    count: usize,
    reason: String,
    logged_at: Option<Instant>,
}

impl Losses {
    fn add(&mut self, count: usize, reason: &str) {
        if count > 0 {
            self.count += count;
            reason.clone_into(&mut self.reason);
        }
    }

    fn log(&mut self) {
        if self.count > 0 {
            tracing::warn!(
                dropped = self.count,
                reason = self.reason,
                "cannot export spans to the trace collector"
            );
            *self = Self { logged_at: Some(Instant::now()), ..Self::default() };
        }
    }
}
