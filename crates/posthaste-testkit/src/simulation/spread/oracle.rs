//! Checks one run for order, outcomes and limits, and compares the waits of two runs.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use posthaste::{MessageId, Record};
use tokio::time::Instant;

use super::traffic::{DESTINATIONS, Fate, PUBLISH_TIMEOUT, Planned, Traffic, Trouble};

/// How long a relay may take to notice that its table is gone.
const NOTICE: Duration = Duration::from_millis(350);
/// A message in its own outbox may wait this many times as long as in a shared one, and a little more.
const WAIT_FACTOR: u32 = 2;
const WAIT_SLACK: Duration = Duration::from_secs(3);
/// What a crash may add: the lease, the recovery, and a suspect that hangs.
const CRASH_COST: Duration = Duration::from_secs(22);
/// The requests that a relay starts before it has any response.
const FIRST_REQUESTS: usize = 8;

pub(super) struct Oracle {
    traffic: Arc<Traffic>,
    pub(super) start: Instant,
    /// Each message with its number.
    messages: HashMap<MessageId, (usize, Planned)>,
    /// The unresolved messages of each tenant and key.
    pending: BTreeMap<(usize, usize), BTreeSet<usize>>,
    in_flight: [usize; DESTINATIONS.len()],
    /// The starts of the last two seconds, by destination.
    starts: [VecDeque<Instant>; DESTINATIONS.len()],
    /// By tenant.
    longest_waits: BTreeMap<usize, Duration>,
    crashes: u32,
    pub(super) violation: Option<String>,
}

impl Oracle {
    pub(super) fn new(traffic: Arc<Traffic>) -> Self {
        let (messages, pending, in_flight, starts, longest_waits) = Default::default();
        let start = Instant::now();
        Self {
            traffic,
            start,
            messages,
            pending,
            in_flight,
            starts,
            longest_waits,
            crashes: 0,
            violation: None,
        }
    }

    pub(super) fn require(&mut self, holds: bool, text: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(format!("at {:?}: {}", self.start.elapsed(), text()));
        }
    }

    pub(super) fn enqueued(&mut self, id: MessageId, message: Planned) {
        let number = self.messages.len();
        self.messages.insert(id, (number, message));
        self.pending.entry((message.tenant, message.key)).or_default().insert(number);
    }

    pub(super) fn crashed(&mut self) {
        self.crashes += 1;
        self.starts = Default::default();
    }

    /// The number of an unresolved message of a healthy tenant, among the first `count`.
    pub(super) fn awaited(&self, count: usize) -> Option<usize> {
        let healthy = self
            .pending
            .iter()
            .filter(|((tenant, _), _)| self.traffic.settings.tenants[*tenant].trouble.is_none());
        healthy.filter_map(|(_, queue)| queue.range(..count).next().copied()).min()
    }

    /// Reports the oldest unresolved message as a violation.
    pub(super) fn missed_deadline(&mut self) {
        let oldest = self.awaited(usize::MAX);
        let message = self.messages.values().find(|(number, _)| Some(*number) == oldest).map(|(_, it)| *it);
        self.require(false, || format!("{message:?} is neither delivered nor dead-lettered"));
    }

    pub(super) fn total(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn request_began(&mut self, records: &[Arc<Record>]) -> Vec<Planned> {
        let (traffic, now) = (self.traffic.clone(), Instant::now());
        let (numbers, planned): (Vec<_>, Vec<_>) =
            records.iter().map(|record| self.messages[&record.id]).unzip();
        for (number, message) in numbers.iter().zip(&planned) {
            let queue = &self.pending[&(message.tenant, message.key)];
            let (is_new, overtakes) =
                (queue.contains(number), queue.range(..number).any(|it| !numbers.contains(it)));
            self.require(!is_new || !overtakes, || format!("{message:?} overtook an earlier message"));
            match traffic.settings.tenants[message.tenant].trouble {
                Some(Trouble::Dropped(at) | Trouble::Replaced(at)) => {
                    let is_in_time = now < self.start + at + NOTICE;
                    self.require(is_in_time, || {
                        format!("{message:?} was published after its table was gone")
                    });
                }
                _ => self.require(is_new || self.crashes > 0, || format!("{message:?} was published again")),
            }
        }
        let destination = planned[0].destination;
        self.in_flight[destination] += 1;
        let starts = &mut self.starts[destination];
        starts.extend(planned.iter().map(|_| now));
        starts.retain(|at| now - *at < Duration::from_secs(2));
        let (started, in_flight) = (starts.len(), self.in_flight[destination]);
        // A batch may use the rate that went unused while its records waited.
        let is_within_rate = traffic.settings.rate_limit.is_none_or(|rate| started <= 2 * rate as usize + 12);
        self.require(is_within_rate, || format!("{started} messages started within two seconds"));
        self.require(in_flight <= traffic.settings.max_in_flight, || {
            format!("{in_flight} requests are in flight")
        });
        planned
    }

    pub(super) fn request_ended(&mut self, destination: usize) {
        self.in_flight[destination] -= 1;
    }

    /// Records that a message was accepted or dead-lettered.
    pub(super) fn resolved(&mut self, id: MessageId, is_accepted: bool) {
        let (number, message) = self.messages[&id];
        self.require(is_accepted == (message.fate == Fate::Accepted), || {
            format!("{message:?} was dead-lettered")
        });
        let is_first =
            self.pending.get_mut(&(message.tenant, message.key)).is_some_and(|it| it.remove(&number));
        if is_first && self.traffic.settings.tenants[message.tenant].trouble.is_none() {
            let longest = self.longest_waits.entry(message.tenant).or_default();
            *longest = self.start.elapsed().saturating_sub(message.at).max(*longest);
        }
    }

    /// What hanging tenants may add. If their first requests can take half of the slots, only a timeout frees those.
    fn hanging_cost(&self) -> Duration {
        let settings = &self.traffic.settings;
        let hanging = settings.tenants.iter().filter(|it| it.trouble == Some(Trouble::Hanging)).count();
        if hanging * FIRST_REQUESTS * 2 >= settings.max_in_flight { PUBLISH_TIMEOUT } else { Duration::ZERO }
    }

    /// Compares this run, in which each tenant had its own outbox, with one in which the healthy ones shared an outbox.
    pub(super) fn compare(&self, shared: &Self) -> Result<(), String> {
        for (tenant, wait) in &self.longest_waits {
            let before = shared.longest_waits.get(tenant).copied().unwrap_or_default();
            if *wait > before * WAIT_FACTOR + WAIT_SLACK + CRASH_COST * self.crashes + self.hanging_cost() {
                return Err(format!(
                    "a message of tenant {tenant} waited {wait:?}, but {before:?} in a shared outbox"
                ));
            }
        }
        Ok(())
    }
}
