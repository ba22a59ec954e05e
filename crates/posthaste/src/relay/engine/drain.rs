//! Schedules the probes that decide when a drain is complete.

use std::time::{Duration, Instant};

use super::fetch::{Probe, Verdict};
use crate::common::backoff::exponential;
use crate::messages::id::MessageId;
use crate::messages::record::Record;
use crate::stores::fetch::Page;

const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_millis(320);

#[derive(Debug, Default)]
pub(super) struct Drain {
    probe: Option<Probe>,
    /// The completed probes. Each doubles the interval, for as long as the deliverable rows belong to other relays.
    completed: u32,
    not_before: Option<Instant>,
    /// Of the retries that the drain must wait for, the one that is due last.
    last_retry: Option<(MessageId, Instant)>,
    /// A probe found work, and no fetch has run since.
    awaits_fetch: bool,
}

impl Drain {
    pub(super) fn probe(&self) -> Option<&Probe> {
        self.probe.as_ref()
    }

    pub(super) fn is_due(&self, can_fetch: bool, now: Instant) -> bool {
        self.timeout() <= Some(now) && !(self.awaits_fetch && can_fetch)
    }

    pub(super) fn timeout(&self) -> Option<Instant> {
        self.not_before.max(self.last_retry.map(|(_, at)| at))
    }

    /// Postpones the next probe, because a retry that the drain must wait for is due then.
    pub(super) fn await_retry(&mut self, id: MessageId, at: Instant) {
        self.probe = None;
        if self.last_retry.is_none_or(|(_, last)| last <= at) {
            self.last_retry = Some((id, at));
        }
    }

    /// An attempt has ended. An operator may have brought it forward, so its due time no longer counts.
    pub(super) fn attempted(&mut self, id: MessageId) {
        self.last_retry.take_if(|(awaited, _)| *awaited == id);
    }

    pub(super) fn begin(&mut self, probe: Probe) {
        self.probe = Some(probe);
    }

    /// A regular fetch has ended.
    pub(super) fn fetched(&mut self) {
        self.awaits_fetch = false;
    }

    pub(super) fn receive(
        &mut self,
        fetched: Page,
        is_served: impl Fn(&Record) -> bool,
        now: Instant,
    ) -> Option<Verdict> {
        let verdict = self.probe.as_mut()?.receive(fetched, is_served)?;

        let interval = exponential(MIN_INTERVAL, self.completed, MAX_INTERVAL);
        let completed = self.completed.saturating_add(1);
        *self = Self { completed, not_before: Some(now + interval), awaits_fetch: true, ..Self::default() };
        Some(verdict)
    }
}
