//! Admits a few requests beyond the limit while no response arrives. They test whether only the records in flight hang.

use std::time::{Duration, Instant};

use crate::internal::backoff::exponential;
use crate::relay::engine::protocol::Start;

/// After this long without a response, one more publish may start, and another whenever the silence has doubled.
const MIN_SILENCE: Duration = Duration::from_secs(1);
const MAX_EXTRAS: u32 = 8;
/// The fastest response is forgotten within about this many slower ones.
const FASTEST_MEMORY: u32 = 8;

#[derive(Debug)]
pub(super) struct Silence {
    since: Instant,
    /// The fastest recent response. Until twice that time, silence is normal.
    fastest: Option<Duration>,
    /// The requests that this silence has admitted beyond the limit.
    extras: u32,
    latest_extra: u64,
    /// Whether that request was accepted promptly, so that the next one needs no silence.
    may_start_extra: bool,
}

impl Silence {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, fastest: None, extras: 0, latest_extra: 0, may_start_extra: false }
    }

    fn normal(&self) -> Duration {
        MIN_SILENCE.max(self.fastest.unwrap_or_default() * 2)
    }

    pub(super) fn allows_extra(&self, now: Instant) -> bool {
        self.may_start_extra || self.next_extra().is_some_and(|at| now >= at)
    }

    pub(super) fn next_extra(&self) -> Option<Instant> {
        let silence = exponential(self.normal(), self.extras, Duration::MAX);
        self.since.checked_add(silence).filter(|_| self.extras < MAX_EXTRAS)
    }

    /// Whether this is the latest attempt beyond the limit.
    pub(super) fn is_extra(&self, start: Start) -> bool {
        start.number == self.latest_extra
    }

    /// Whether nothing has been answered since well before this time.
    pub(super) fn is_unusual(&self, at: Instant) -> bool {
        at >= self.since + self.normal()
    }

    pub(super) fn started(&mut self, start: Start, in_flight: usize, limit: usize) {
        if in_flight == 1 {
            self.end(start.at);
            self.may_start_extra = false;
        }
        if in_flight > limit {
            self.extras += u32::from(!self.may_start_extra);
            self.may_start_extra = false;
            self.latest_extra = start.number;
        }
    }

    /// Records a success. Returns whether it is a prompt one of the latest attempt beyond the limit.
    pub(super) fn accepted(&mut self, start: Start, timeout: Option<Duration>, now: Instant) -> bool {
        let latency = now - start.at;
        let drifted = |fastest: Duration| fastest + latency.saturating_sub(fastest) / FASTEST_MEMORY;
        let fastest = self.fastest.map_or(latency, drifted).min(latency);
        self.fastest = Some(fastest);

        let is_prompt =
            timeout.is_none_or(|timeout| latency <= fastest + timeout.saturating_sub(fastest) / 4);
        let is_prompt_extra = is_prompt && self.is_extra(start);
        self.may_start_extra |= is_prompt_extra;
        self.end(now);
        is_prompt_extra
    }

    pub(super) fn end(&mut self, now: Instant) {
        self.since = now;
        self.extras = 0;
    }
}
