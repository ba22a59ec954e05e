//! The life of one outbox among many: it is opened, with retries, and published until it is stopped.

use std::cell::Cell;
use std::time::Duration;

use posthaste::{RelayGroup, RelayHandle, Summary};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument;

use crate::commands::relay::args::{ExitArgs, RelayArgs};
use crate::commands::relay::destination::{Plan, Served};
use crate::commands::relay::monitor::Monitor;
use crate::commands::relay::start;
use crate::commands::relay::stop::{Shutdown, Stop};
use crate::database::{Database, Target};
use crate::durations::human;
use crate::failure::Failure;
use crate::outboxes::Outboxes;

/// How many outboxes are opened at a time, so that hundreds of new ones do not delay the leases of the others.
const CONCURRENT_OPENINGS: usize = 4;
/// An outbox that takes longer to open is probably locked or unreachable, and lets the next one begin.
const SLOW_OPENING: Duration = Duration::from_millis(250);
/// How often `--once` and `--drain` check whether an outbox's database calls fail.
const STORE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What the relays of all outboxes share.
pub(super) struct Context<'a> {
    pub(super) outboxes: &'a Outboxes,
    plan: &'a Plan,
    served: &'a Served<'a>,
    pub(super) monitor: &'a Monitor,
    pub(super) until: &'a ExitArgs,
    pub(super) settings: &'a RelayArgs,
    /// How many outboxes the process serves.
    pub(super) count: Cell<usize>,
    group: RelayGroup,
    openings: Semaphore,
}

/// The result of an outbox.
#[derive(Default)]
pub(super) struct Ended {
    pub(super) summary: Summary,
    pub(super) failure: Option<Failure>,
}

impl<'a> Context<'a> {
    pub(super) fn new(
        outboxes: &'a Outboxes,
        plan: &'a Plan,
        served: &'a Served<'a>,
        monitor: &'a Monitor,
        until: &'a ExitArgs,
        settings: &'a RelayArgs,
    ) -> Self {
        let (group, openings) = (RelayGroup::new(), Semaphore::new(CONCURRENT_OPENINGS));
        Self { outboxes, plan, served, monitor, until, settings, count: Cell::default(), group, openings }
    }

    /// Whether the process runs until a signal or a deadline.
    pub(super) fn keeps_running(&self) -> bool {
        !self.until.once && !self.until.drain
    }

    /// Whether a failure is retried.
    pub(super) fn retries(&self, is_startup: bool) -> bool {
        self.keeps_running() && !(is_startup && self.settings.limits.fail_fast)
    }

    /// Registers an outbox, and returns the future that publishes it, unless other relays serve its destinations. Without a
    /// `target`, each attempt to open it reads its settings again.
    pub(super) fn serve(
        &self,
        name: String,
        target: Option<Target>,
        is_startup: bool,
        stop: watch::Receiver<Stop>,
    ) -> Option<impl Future<Output = Ended>> {
        if self.plan.is_served_elsewhere(&name) {
            tracing::info!(outbox = name, "other relays serve the destinations of this outbox");
            return None;
        }
        self.monitor.add(&name, &self.plan.names(&name).unwrap_or_default());
        let span = tracing::error_span!("relay", outbox = name);
        Some(self.retry(name, target, self.retries(is_startup), stop).instrument(span))
    }

    async fn retry(
        &self,
        name: String,
        target: Option<Target>,
        retries: bool,
        mut stop: watch::Receiver<Stop>,
    ) -> Ended {
        let (mut failures, mut last) = (0_u32, None::<Failure>);
        loop {
            let opening = async {
                if let Some(earlier) = failures.checked_sub(1) {
                    sleep(start::retry_delay(earlier)).await;
                }
                self.open(&name, target.as_ref(), retries).await
            };
            let opened = tokio::select! {
                biased;
                // A signal is not a failure, but `--for` is expected to have served every outbox.
                _ = stop.wait_for(|stop| *stop != Stop::No) => {
                    return Ended { failure: last.filter(|_| self.until.for_time.is_some()), ..Ended::default() };
                }
                opened = opening => opened,
            };
            let failure = match async { self.publish(&name, opened?, &mut stop).await }.await {
                Ok(ended) => return ended,
                Err(failure) if !retries || *stop.borrow() != Stop::No => {
                    return Ended { failure: Some(failure), ..Ended::default() };
                }
                Err(failure) => failure,
            };
            let reason = failure.text();
            if last.is_none_or(|last| last.text() != reason) {
                tracing::warn!(reason, "the outbox cannot be published; trying again");
            }
            self.monitor.waiting(&name, &reason);
            (failures, last) = (failures.saturating_add(1), Some(failure));
        }
    }

    async fn open(&self, name: &str, target: Option<&Target>, retries: bool) -> Result<Database, Failure> {
        self.plan.names(name)?;
        let target = target.cloned().map_or_else(|| self.outboxes.load(name), Ok)?;
        let opening = async {
            let database = start::open_once(&target).await?;
            // The relay would repeat even a read that can never succeed.
            if !retries {
                target.open_unchecked()?.check_readable().await?;
            }
            Ok(database)
        };
        let (permit, mut opening) = (self.openings.acquire().await, Box::pin(opening));
        let early = timeout(SLOW_OPENING, &mut opening).await;
        drop(permit);
        match early {
            Ok(result) => result,
            Err(_elapsed) => opening.await,
        }
    }

    /// Runs the relay. It fails only at its start.
    async fn publish(
        &self,
        name: &str,
        database: Database,
        stop: &mut watch::Receiver<Stop>,
    ) -> Result<Ended, Failure> {
        let idle_poll = self.settings.idle_poll(self.count.get());
        let builder =
            self.served.relay(name, &database, self.settings).group(&self.group).idle_poll(idle_poll);
        let relay = self.monitor.observe(name, builder).build()?;
        self.monitor.running(name, &relay.handle(), database, idle_poll);
        let (mut shutdown, mut running) =
            (Shutdown::new(relay.handle()), Box::pin(start::run(relay, self.until)));
        let mut failing =
            Box::pin(keeps_failing(shutdown.handle.clone(), self.settings.limits.drain_timeout));
        let mut problem = None;
        let summary = loop {
            tokio::select! {
                summary = &mut running => break summary?,
                Ok(()) = stop.changed() => {
                    if self.until.for_time.is_some() {
                        problem = problem.or_else(|| never_read(&shutdown.handle));
                    }
                    shutdown.request(*stop.borrow());
                }
                failure = &mut failing, if !self.keeps_running() && problem.is_none() => {
                    problem = Some(failure);
                    shutdown.request(Stop::Finish);
                }
            }
        };
        if !self.keeps_running() {
            shutdown
                .failure_lines()
                .iter()
                .for_each(|line| self.settings.logs.status(&format!("outbox {name}: {line}")));
        }
        Ok(Ended { summary, failure: shutdown.check(&summary).err().or(problem) })
    }
}

/// Completes once the relay's database calls have failed for `limit` without interruption.
async fn keeps_failing(relay: RelayHandle, limit: Duration) -> Failure {
    let mut worked_at = Instant::now();
    loop {
        sleep(STORE_CHECK_INTERVAL).await;
        match relay.snapshot().store_error {
            None => worked_at = Instant::now(),
            Some(error) if worked_at.elapsed() >= limit => {
                return Failure::failed(format!("gave up after {}: {error}", human(limit)));
            }
            Some(_) => {}
        }
    }
}

/// The failure of a relay whose database calls have kept it from reading at all.
fn never_read(relay: &RelayHandle) -> Option<Failure> {
    let snapshot = relay.snapshot();
    let error = snapshot.store_error.filter(|_| snapshot.last_read.is_none())?;
    Some(Failure::failed(format!("it was never read: {error}")))
}
