//! The task that compares the files and calls the factory.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Error, Publisher};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::generations::Generations;
use crate::files::Snapshot;
use crate::invalid;

/// The time between comparisons, and for which new contents must stay the same to count as completely written.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long new contents must stay the same while a failed publish is waiting for them.
const URGENT_INTERVAL: Duration = Duration::from_millis(100);
/// Files that keep changing are left to the next comparison after this many reads.
const MAX_REREADS: usize = 3;
/// Limits the reads during a flood of failures.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// A file system that hangs delays a failed publish by this long.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

type Factory<P> = Arc<dyn Fn() -> Result<P, Error> + Send + Sync>;

/// Dropping it ends the task.
pub(super) struct Watcher {
    /// The task drops each sender after a comparison that began later than the request.
    requests: mpsc::UnboundedSender<oneshot::Sender<()>>,
    task: AbortHandle,
}

struct Task<P> {
    factory: Factory<P>,
    generations: Arc<Generations<P>>,
    /// What the newest publisher was created from.
    loaded: Snapshot,
    /// What the factory was last called with. After a failure it can have more files than `loaded`.
    seen: Snapshot,
}

impl Watcher {
    pub(super) fn start<P: Publisher>(
        files: Snapshot,
        factory: Factory<P>,
        generations: Arc<Generations<P>>,
    ) -> Result<Self, Error> {
        let runtime = Handle::try_current()
            .map_err(|_| invalid("a reloading publisher must be created inside a Tokio runtime"))?;
        let (requests, receiver) = mpsc::unbounded_channel();
        let task = Task { factory, generations, loaded: files.clone(), seen: files };
        Ok(Self { requests, task: runtime.spawn(task.run(receiver)).abort_handle() })
    }

    /// Waits until the files have been compared, and reloaded if they have changed.
    pub(super) async fn check_now(&self) {
        let (request, done) = oneshot::channel();
        if self.requests.send(request).is_ok() {
            let _ = timeout(CHECK_TIMEOUT, done).await;
        }
    }

    pub(super) fn stop(&self) {
        self.task.abort();
    }
}

impl<P: Publisher> Task<P> {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<oneshot::Sender<()>>) {
        let mut waiting = Vec::new();
        while timeout(POLL_INTERVAL, requests.recv_many(&mut waiting, usize::MAX)).await != Ok(0) {
            let interval = if waiting.is_empty() { POLL_INTERVAL } else { URGENT_INTERVAL };
            if let Some(files) = self.stable_change(interval).await {
                self.reload(files).await;
            }
            waiting.clear();
            for unused in self.generations.take_unused() {
                tokio::spawn(async move {
                    unused.publisher.close().await;
                    // A client may wait for its threads when it is dropped.
                    spawn_blocking(move || drop(unused));
                });
            }
            sleep(MIN_PAUSE).await;
        }
    }

    /// The files, if they have changed and then stayed the same for `interval`.
    async fn stable_change(&self, interval: Duration) -> Option<Snapshot> {
        let mut previous = None;
        for _ in 0..=MAX_REREADS {
            let seen = self.seen.clone();
            let files =
                spawn_blocking(move || seen.reread()).await.ok().filter(|files| *files != self.seen)?;
            if previous.as_ref() == Some(&files) {
                return previous;
            }
            previous = Some(files);
            sleep(interval).await;
        }
        None
    }

    async fn reload(&mut self, now: Snapshot) {
        let files = self.loaded.changes(&now);
        if files.is_empty() {
            tracing::info!(files = %self.seen.changes(&now), "the destination's files have their previous contents again");
            self.seen = self.loaded.clone();
            return;
        }
        self.seen = now.clone();
        let factory = self.factory.clone();
        let loaded = self.loaded.clone();
        let create = move || {
            let (result, read) = now.record(&*factory);
            // The factory itself does not notice the loss of a file that only a client library reads.
            let result = result.and_then(|created| match loaded.lost(&read) {
                Some(path) => Err(invalid(format!("{} is missing or empty", path.display()))),
                None => Ok(created),
            });
            (result, read)
        };
        let panicked = |_| (Err(invalid("creating the publisher panicked")), Snapshot::default());
        match spawn_blocking(create).await.unwrap_or_else(panicked) {
            (Ok(created), read) => {
                self.generations.add(created, files.clone());
                self.loaded = read.clone();
                self.seen = read;
                tracing::info!(%files, "reloaded the destination's files");
            }
            (Err(error), read) => {
                self.seen.extend(read);
                tracing::warn!(%files, %error, "cannot reload the destination's files; keeping their previous contents");
            }
        }
    }
}
