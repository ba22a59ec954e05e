//! The `LISTEN` connection.
//!
//! Through a pooler in transaction mode, `LISTEN` succeeds but no notification arrives. The listener therefore sends
//! itself a test notification after each `LISTEN`. Until one arrives, relays only poll.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use posthaste::dialect::quote;
use posthaste::internal::backoff::{equal_jitter, exponential};
use posthaste::{Error, ErrorKind, RelayId, Waker};
use tokio::sync::Notify;
use tokio_postgres::types::Type;
use tokio_postgres::{AsyncMessage, Client};

use super::flag::IdleFlag;
use crate::connection::{Purpose, Target, open};
use crate::error::Failure;
use crate::table::Table;

/// The time after which the test notification counts as lost.
const TEST_TIMEOUT: Duration = Duration::from_secs(2);
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The backoff after a lost test notification. A single loss may be transient.
const MIN_RETEST_DELAY: Duration = Duration::from_secs(10);
const MAX_RETEST_DELAY: Duration = Duration::from_mins(5);
/// The backoff after a connection error.
const BASE_RECONNECT_DELAY: Duration = Duration::from_millis(100);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(5);

/// The outcome of a connection on which the test notification did not arrive.
struct NotDelivered;

/// Forwards the notifications of one outbox to a waker.
pub(crate) struct Listener {
    table: Arc<Table>,
    flag: Arc<IdleFlag>,
    target: Target,
    /// The time limit for each statement on the listening connection.
    timeout: Duration,
    waker: Waker,
    /// Whether the current connection has received its test notification.
    is_listening: AtomicBool,
    idle_relays: Mutex<BTreeSet<RelayId>>,
}

impl Listener {
    pub(crate) fn new(
        table: Arc<Table>,
        flag: Arc<IdleFlag>,
        target: Target,
        timeout: Duration,
        waker: Waker,
    ) -> Self {
        Self {
            table,
            flag,
            target,
            timeout,
            waker,
            is_listening: AtomicBool::new(false),
            idle_relays: Mutex::default(),
        }
    }

    pub(super) fn is_listening(&self) -> bool {
        self.is_listening.load(Ordering::Acquire)
    }

    /// Remembers a relay's state for the next connection. Returns whether it was idle before.
    pub(super) fn set_idle(&self, relay: RelayId, idle: bool) -> bool {
        let mut relays = self.idle_relays();
        if idle { !relays.insert(relay) } else { relays.remove(&relay) }
    }

    fn idle_relays(&self) -> MutexGuard<'_, BTreeSet<RelayId>> {
        self.idle_relays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Listens and reconnects until the task is aborted.
    pub(super) async fn run(self: Arc<Self>) {
        let (mut failures, mut lost_tests) = (0_u32, 0_u32);
        loop {
            let ended = self.listen().await;
            if self.is_listening.swap(false, Ordering::AcqRel) {
                (failures, lost_tests) = (0, 0);
            }
            failures = failures.saturating_add(1);
            let delay = match ended {
                Ok(NotDelivered) => {
                    if lost_tests == 0 {
                        tracing::info!(
                            "notifications are not arriving, possibly because of a pooler; polling instead"
                        );
                    }
                    lost_tests = lost_tests.saturating_add(1);
                    exponential(MIN_RETEST_DELAY, lost_tests - 1, MAX_RETEST_DELAY)
                }
                Err(failure) => {
                    let error = failure.into_error("listening", "LISTEN");
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "LISTEN failed; polling until it recovers"
                    );
                    equal_jitter(exponential(BASE_RECONNECT_DELAY, failures, MAX_RECONNECT_DELAY))
                }
            };
            tokio::time::sleep(delay).await;
        }
    }

    /// Tests whether notifications arrive, using a separate listener and waker.
    pub(super) async fn probe(&self) -> Result<bool, Error> {
        let Self { table, flag, target, timeout, .. } = self;
        let probe = Self::new(table.clone(), flag.clone(), target.clone(), *timeout, Waker::default());
        let received = async {
            while !probe.is_listening() {
                probe.waker.woken().await;
            }
        };
        tokio::select! {
            () = received => Ok(true),
            ended = probe.listen() => match ended {
                Ok(NotDelivered) => Ok(false),
                Err(failure) => Err(failure.into_error("listening", "LISTEN")),
            },
        }
    }

    /// Listens on one connection until it fails, or until the test shows that it receives nothing.
    async fn listen(&self) -> Result<NotDelivered, Failure> {
        let (client, mut connection) = open(&self.target).await?;
        // A unique payload identifies the test notification, which producers' notifications may follow immediately.
        let (test_payload, test_received) = (RelayId::random().to_string(), Notify::new());
        let receive = async {
            let mut messages = futures_util::stream::poll_fn(|cx| connection.poll_message(cx));
            while let Some(message) = messages.next().await {
                if let AsyncMessage::Notification(notification) = message? {
                    if notification.payload() == test_payload {
                        test_received.notify_one();
                    }
                    self.waker.wake();
                }
            }
            Err(Error::new(ErrorKind::Unavailable, "listening: the connection is closed").into())
        };
        tokio::select! {
            ended = receive => ended,
            ended = self.subscribe(&client, &test_payload, &test_received) => ended,
        }
    }

    /// Sends `LISTEN` and the test notification, and then checks the connection periodically.
    async fn subscribe(
        &self,
        client: &Client,
        test_payload: &str,
        test_received: &Notify,
    ) -> Result<NotDelivered, Failure> {
        let channel = self.table.name().channel();
        self.execute(client, &format!("LISTEN {}", quote(&channel))).await?;
        let params = [(&channel as _, Type::TEXT), (&test_payload as _, Type::TEXT)];
        self.table.query(Purpose::Other, "notifying", "SELECT pg_notify($1, $2)", &params).await?;
        if tokio::time::timeout(TEST_TIMEOUT, test_received.notified()).await.is_err() {
            return Ok(NotDelivered);
        }
        self.is_listening.store(true, Ordering::Release);
        let idle_relays = self.idle_relays().clone();
        for relay in idle_relays {
            self.flag.set(relay, true).await?;
        }
        // One poll finds the messages that were enqueued while nothing was listening.
        self.waker.wake();
        tracing::debug!("listening for producers");
        loop {
            tokio::time::sleep(HEALTH_CHECK_INTERVAL).await;
            self.execute(client, "SELECT 1").await?;
        }
    }

    async fn execute(&self, client: &Client, sql: &str) -> Result<(), Failure> {
        let result = tokio::time::timeout(self.timeout, client.batch_execute(sql)).await;
        Ok(result.map_err(|_elapsed| Failure::TimedOut)??)
    }
}
