//! Schedules the checks behind the list of outboxes. Requests start them, and share their results.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::member::Member;
use super::summary::Summary;
use crate::context::Settings;

/// The interval between two checks of an outbox grows by this much per listed outbox, which limits the average rate.
const INTERVAL_PER_OUTBOX: Duration = Duration::from_millis(50);
const MAX_CONCURRENT: usize = 4;
/// Outboxes that were slow last time have their own queue.
const MAX_CONCURRENT_SLOW: usize = 2;
/// After this time a check is slow: it continues, but neither pages nor other checks wait for it.
const SLOW: Duration = Duration::from_millis(800);
/// How long a page waits for checks before it shows the results so far.
const PAGE_WAIT: Duration = Duration::from_secs(1);

pub(crate) struct Checker {
    settings: Settings,
    queue: Semaphore,
    slow_queue: Semaphore,
}

impl Checker {
    pub(crate) fn new(settings: Settings) -> Arc<Self> {
        Arc::new(Self {
            settings,
            queue: Semaphore::new(MAX_CONCURRENT),
            slow_queue: Semaphore::new(MAX_CONCURRENT_SLOW),
        })
    }

    /// Starts the checks that are due, and waits briefly for their results.
    pub(crate) async fn update(self: &Arc<Self>, members: &[Arc<Member>]) {
        let interval =
            self.settings.refresh.max(INTERVAL_PER_OUTBOX * u32::try_from(members.len()).unwrap_or(u32::MAX));
        let now = Instant::now();
        for member in members {
            let is_due = member.check.send_if_modified(|check| {
                let is_due = !check.is_running && check.since.is_none_or(|since| since + interval <= now);
                if is_due {
                    check.is_running = true;
                    check.since = Some(now);
                }
                is_due
            });
            if is_due {
                tokio::spawn(self.clone().check(member.clone()));
            }
        }
        let results = async {
            for member in members {
                let _ = member.check.subscribe().wait_for(|check| !check.is_running || check.is_slow).await;
            }
        };
        let _ = timeout(PAGE_WAIT, results).await;
    }

    async fn check(self: Arc<Self>, member: Arc<Member>) {
        let was_slow = member.check.borrow().is_slow;
        let permit = if was_slow { &self.slow_queue } else { &self.queue }.acquire().await;
        let started = Instant::now();
        let mut reading = pin!(member.read(&self.settings));
        let summary = if was_slow {
            reading.await
        } else if let Ok(summary) = timeout(SLOW, &mut reading).await {
            summary
        } else {
            drop(permit);
            member.check.send_modify(|check| {
                check.summary = Some(Arc::new(Summary::slow()));
                check.is_slow = true;
            });
            reading.await
        };
        let elapsed = started.elapsed();
        member.check.send_modify(|check| {
            check.summary = Some(Arc::new(summary));
            check.is_running = false;
            check.is_slow = elapsed >= SLOW;
            if check.is_slow {
                // Leaves the database idle for at least as long as it was busy.
                check.since = Some(Instant::now() + elapsed);
            }
        });
    }
}
