//! Asks the server about its replicas, for a destination without `wait`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisError, RedisResult, Value};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use crate::replicas::{KnownReplicas, Report};

const INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the number of replicas to wait for up to date, in a task that ends when this is dropped.
pub(crate) struct Survey {
    required: Arc<AtomicU16>,
    task: AbortHandle,
}

impl Survey {
    /// `first` is the result of [`count_replicas`].
    pub(crate) fn start(mut client: MultiplexedConnection, known: KnownReplicas, first: u16) -> Self {
        let required = Arc::new(AtomicU16::new(first));
        let latest = required.clone();
        let task = tokio::spawn(async move {
            loop {
                sleep(INTERVAL).await;
                match count_replicas(&mut client, &known).await {
                    Ok(count) => latest.store(count, Ordering::Relaxed),
                    Err(error) if error.is_io_error() => return,
                    Err(_) => {}
                }
            }
        });
        Self { required, task: task.abort_handle() }
    }

    pub(crate) fn required(&self) -> u16 {
        self.required.load(Ordering::Relaxed)
    }

    /// Keeps the current number from here on.
    pub(crate) fn stop(&self) {
        self.task.abort();
    }
}

impl Drop for Survey {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The number of replicas to wait for. It is zero if the server refuses `INFO` or `WAIT`.
pub(crate) async fn count_replicas(
    client: &mut MultiplexedConnection,
    known: &KnownReplicas,
) -> RedisResult<u16> {
    match ask(client, known).await {
        Err(error) if is_refusal(&error) => Ok(0),
        result => result,
    }
}

async fn ask(client: &mut MultiplexedConnection, known: &KnownReplicas) -> RedisResult<u16> {
    let reply: Value = redis::cmd("INFO").arg("replication").query_async(client).await?;
    let info: String = redis::from_redis_value(reply).unwrap_or_default();
    let Some(report) = Report::parse(&info) else { return Ok(0) };

    let count = known.update(&report, Instant::now());
    if count > 0 && report.is_primary {
        trial_wait().exec_async(client).await?;
    }
    Ok(count)
}

/// A `WAIT` that returns at once.
pub(crate) fn trial_wait() -> Cmd {
    let mut command = redis::cmd("WAIT");
    command.arg(0).arg(1);
    command
}

/// Whether the server does not offer a command to this user, as opposed to being in a state that passes.
fn is_refusal(error: &RedisError) -> bool {
    let is_temporary = |code| matches!(code, "BUSY" | "LOADING" | "MASTERDOWN" | "TRYAGAIN" | "UNBLOCKED");
    error.code().is_some_and(|code| !is_temporary(code)) && !is_wait_on_replica(error)
}

/// Whether `WAIT` failed because the server is a replica. Only the text says so.
pub(crate) fn is_wait_on_replica(error: &RedisError) -> bool {
    error.detail().is_some_and(|text| text.starts_with("WAIT cannot be used with"))
}
