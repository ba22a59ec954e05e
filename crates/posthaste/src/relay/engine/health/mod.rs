//! The health of one destination: what its failures mean, and how much it and each of its targets may be sent.
//!
//! A failure is charged to the smallest scope that explains it: the message, its target, or the destination. The
//! destination and each target have a [`Circuit`] with a concurrency limit and, during an outage, a breaker.
//!
//! What a target accepts and refuses, and the pauses that it asks for, are in the group's [`Ledger`].
//! The circuits belong to one relay, because the failures behind them may be those of one outbox's messages.

mod batches;
mod breaker;
mod circuit;
mod concurrency;
mod decision;
mod endpoint;
mod failure;
mod history;
mod refusals;
mod shedding;
mod standby;
mod targets;

use std::sync::Arc;
use std::time::{Duration, Instant};

use self::batches::Batches;
pub(super) use self::breaker::requested_delay;
use self::breaker::{Basis, Breaker};
use self::circuit::Circuit;
use self::concurrency::Bounds;
use self::decision::FAILURES_FOR_OUTAGE;
use self::endpoint::{Endpoint, has_spare_slot};
pub(super) use self::failure::Verdict;
use self::history::Histories;
use self::refusals::RefusalLog;
use self::shedding::Shedding;
use self::standby::Standby;
use self::targets::Targets;
use super::buffer::{Buffer, Pick};
use super::protocol::{Attempt, Group, Notice, Start, TargetId};
use crate::health::{DestinationReport, Outage, Reach};
use crate::id::MessageId;
use crate::record::Record;
use crate::refusals::Refusals;
use crate::relay::capacity::Capacity;
use crate::relay::config::Config;
use crate::relay::group::{Evidence, Ledger};

/// The first concurrency of an adaptive target. A destination with several endpoints starts with twice as much, so that one
/// that hangs leaves slots for the others.
const INITIAL_CONCURRENCY: usize = 8;
/// A target that recovers ends the pauses of this many others.
const PROBES_PER_RECOVERY: usize = 4;
/// The breaker of an outage that nothing has tested for this long is dropped: its messages are gone.
const OUTAGE_EXPIRY: Duration = Duration::from_mins(2);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct HealthTracker {
    dest: usize,
    bounds: Bounds,
    grace_period: Duration,
    whole: Circuit,
    targets: Targets,
    /// Set if the targets share one endpoint.
    endpoint: Option<Endpoint>,
    messages: Histories,
    refusals: RefusalLog,
    /// What all targets together have accepted from this relay.
    evidence: Evidence,
    batches: Batches,
    publish_timeout: Duration,
    shedding: Shedding,
    standby: Standby,
    ledger: Arc<Ledger>,
    /// Identifies this relay in the ledger.
    relay: u64,
    /// The ledger's count of lifted pauses, when it was last applied.
    lifted: u64,
    /// The number of the latest start or result.
    events: u64,
    last_accepted: Option<(TargetId, Instant)>,
    /// The number of targets that began to fail since a record was last accepted.
    newly_failing: usize,
    /// The latest outage is the destination's own request to wait, which any other relay would get too.
    is_asked_to_wait: bool,
    /// Whether another relay reports that it can deliver.
    pub(super) has_able_peer: bool,
    expire_at: Instant,
    notices: Vec<Notice>,
}

impl HealthTracker {
    pub(super) fn new(dest: usize, relay: &Config, now: Instant) -> Self {
        let config = &relay.destinations[dest];
        let ledger = relay.member.ledger(&config.name, config.instance);
        let max = config.max_in_flight;
        let initial = if config.latency_limit.is_some() { INITIAL_CONCURRENCY.min(max) } else { max };
        let bounds = Bounds { initial, max, timeout: config.latency_limit };

        Self {
            dest,
            bounds,
            grace_period: config.grace_period,
            whole: Circuit::new(bounds, now),
            targets: Targets::new(bounds),
            endpoint: config.has_one_endpoint.then(Endpoint::default),
            messages: Histories::default(),
            refusals: RefusalLog::default(),
            evidence: Evidence::default(),
            batches: Batches::new(relay.settings.window_rows),
            publish_timeout: config.publish_timeout,
            shedding: Shedding::default(),
            standby: Standby::default(),
            relay: ledger.next_event(),
            lifted: ledger.lifted(),
            ledger,
            events: 0,
            last_accepted: None,
            newly_failing: 0,
            is_asked_to_wait: false,
            has_able_peer: false,
            expire_at: now + EXPIRY_INTERVAL,
            notices: Vec::new(),
        }
    }

    pub(super) fn take_notices(&mut self) -> std::vec::Drain<'_, Notice> {
        self.notices.drain(..)
    }

    /// The group of a record of a target. It waits apart from the target's other keys while its own part of it fails.
    pub(super) fn group(&self, target: TargetId, record: &Record) -> Group {
        let history = self.messages.get(record.id);
        let is_repeat = history.is_some();
        // A failure that was charged to a shared endpoint is repeated at that endpoint's pace.
        if self.endpoint.is_some() && history.is_some_and(|history| history.target == TargetId::NONE) {
            return Group { target: TargetId::NONE, is_repeat };
        }
        self.group_within(target, record, is_repeat)
    }

    fn group_within(&self, target: TargetId, record: &Record, is_repeat: bool) -> Group {
        if target != TargetId::NONE && self.targets.failing() > 0 {
            let part = target.of_key(record);
            if self.targets.is_failing(part) {
                return Group { target: part, is_repeat };
            }
        }
        Group { target, is_repeat }
    }

    /// The rows of the largest batch that a message may join.
    pub(super) fn message_limit(&self, id: MessageId) -> usize {
        self.batches.message_limit(id)
    }

    /// The largest batch that a target takes.
    pub(super) fn batch_limit(&self, target: TargetId) -> Capacity {
        self.batches.target_limit(target)
    }

    pub(super) fn failing_targets(&self) -> usize {
        self.targets.failing()
    }

    pub(super) fn is_failing(&self, target: TargetId) -> bool {
        self.targets.is_failing(target)
    }

    fn circuit(&self, target: TargetId) -> Option<&Circuit> {
        if target == TargetId::NONE { Some(&self.whole) } else { self.targets.get(target) }
    }

    fn circuit_mut(&mut self, target: TargetId, now: Instant) -> &mut Circuit {
        if target == TargetId::NONE { &mut self.whole } else { self.targets.entry(target, now) }
    }

    // What may start

    fn blocker(&self, group: Group) -> Option<&Breaker> {
        self.circuit(group.target)?.blocker(group.is_repeat)
    }

    /// When a group may probe, if an outage of its own target makes it wait.
    pub(super) fn probe_at(&self, group: Group) -> Option<Instant> {
        Some(self.blocker(group)?.probe_at(group.is_repeat))
    }

    /// Whether only the newest records of a group may succeed.
    pub(super) fn needs_newest(&self, group: Group) -> bool {
        let at_endpoint = self.endpoint.is_some() && self.whole.needs_newest();
        !group.is_repeat && (at_endpoint || self.circuit(group.target).is_some_and(Circuit::needs_newest))
    }

    /// Whether a shared endpoint is to be tested with the newest record of all its targets.
    pub(super) fn tests_endpoint(&self, buffer: &Buffer, now: Instant) -> bool {
        self.endpoint.is_some() && self.permit(Group::default(), buffer, now) == Some(Pick::Newest)
    }

    /// Whether an outage makes a group wait.
    pub(super) fn is_blocked(&self, group: Group) -> bool {
        self.blocker(group).is_some() || self.blocker(Group::default()).is_some()
    }

    /// Whether a group is blocked by an outage that a drain does not wait for.
    pub(super) fn is_refused(&self, group: Group) -> bool {
        [group, Group::default()]
            .into_iter()
            .filter_map(|group| self.blocker(group))
            .any(Breaker::is_refusing)
    }

    /// Whether a group starts only if no healthy record can.
    pub(super) fn yields(&self, group: Group) -> bool {
        self.endpoint.as_ref().is_some_and(Endpoint::prefers_healthy) && self.keeps_failing(group)
    }

    fn keeps_failing(&self, group: Group) -> bool {
        match self.targets.get(group.target) {
            Some(circuit) => circuit.failures >= FAILURES_FOR_OUTAGE,
            None => group.is_repeat && self.is_blocking_all(group.target),
        }
    }

    /// Which record of a group may start now, if any.
    pub(super) fn permit(&self, group: Group, buffer: &Buffer, now: Instant) -> Option<Pick> {
        let dest = self.dest;
        let is_in_flight = |ticket| buffer.is_in_flight(ticket);
        let has_target = group.target != TargetId::NONE;
        if group.is_repeat && self.is_blocking_all(group.target) {
            // A record that has not failed yet is a better probe.
            let first_tries = buffer.held_size(dest, Group { is_repeat: false, ..group }).rows;
            if first_tries > 0 || (!has_target && buffer.has_ready(dest)) {
                return None;
            }
        }

        let in_flight = buffer.in_flight_to(dest);
        if has_target && self.yields(group) && !has_spare_slot(in_flight, self.whole.concurrency.limit()) {
            return None;
        }

        let is_repeat = group.is_repeat;
        let whole = self.whole.permit(is_repeat && !has_target, in_flight, is_in_flight, now)?;
        let mut own = Pick::Oldest;
        if has_target && let Some(target) = self.targets.get(group.target) {
            own = target.permit(is_repeat, buffer.in_flight_at(dest, group.target), is_in_flight, now)?;
        }

        // A repeat is likely to be slow again, so it gets no slot beyond a limit. During an outage of the destination,
        // the repeat of a target may still serve as the probe.
        let may_probe = has_target && self.whole.breaker.is_some();
        let is_extra = own == Pick::Newest || (whole == Pick::Newest && !may_probe);
        if is_repeat && is_extra { None } else { Some(own.max(whole)) }
    }

    fn is_blocking_all(&self, target: TargetId) -> bool {
        self.circuit(target).is_some_and(|circuit| circuit.blocker(false).is_some())
    }

    /// Takes on a pause that the target or the whole destination has asked another relay for. Returns whether there was a
    /// new one. `name` names the target.
    pub(super) fn adopt_pause(
        &mut self,
        target: TargetId,
        name: impl FnOnce() -> String,
        now: Instant,
    ) -> bool {
        let new_pause = |target: TargetId| {
            let pause = self.ledger.pause(target.get(), now).filter(|pause| pause.relay != self.relay)?;
            let own = self.circuit(target).and_then(|circuit| circuit.breaker.as_ref());
            own.is_none_or(|own| !own.knows(&pause)).then_some((target, pause))
        };
        let of_target = || if target == TargetId::NONE { None } else { new_pause(target) };
        let Some((target, pause)) = new_pause(TargetId::NONE).or_else(of_target) else { return false };
        if target != TargetId::NONE && !self.targets.open(target, name) {
            return false;
        }

        self.is_asked_to_wait = true;
        self.circuit_mut(target, now).breaker = Some(Breaker::adopt(&pause));
        self.report_opened(target, pause.until - now, pause.reason);
        true
    }

    /// Ends an inferred outage if the target has since accepted a record of another relay. Returns whether it did.
    pub(super) fn adopt_recovery(&mut self, target: TargetId, now: Instant) -> bool {
        if !self.circuit(target).is_some_and(Circuit::probes_newest) {
            return false;
        }

        let began = self.ledger.with_evidence(target.get(), now, |evidence| evidence.newest_accepted());
        let bounds = if target == TargetId::NONE { self.bounds } else { self.targets.bounds() };
        let Some(closed) = self.circuit_mut(target, now).close(began, bounds) else { return false };
        self.report_closed(target, Some(closed));
        true
    }

    pub(super) fn next_start(&mut self, now: Instant) -> Start {
        self.events = self.ledger.next_event();
        Start { number: self.events, at: now }
    }

    pub(super) fn started(&mut self, attempt: &Attempt, buffer: &Buffer) {
        let Group { target, is_repeat } = attempt.group;
        let dest = self.dest;
        let has_target = target != TargetId::NONE;

        // The first record with a target doubles the destination's initial concurrency. See `INITIAL_CONCURRENCY`.
        let may_double =
            self.bounds.initial == self.targets.bounds().initial && self.bounds.initial < self.bounds.max;
        if has_target && may_double && self.endpoint.is_none() {
            self.bounds.initial = (self.bounds.initial * 2).min(self.bounds.max);
            self.whole.concurrency.restart(self.bounds.initial.max(self.whole.concurrency.limit()));
        }

        let is_failing = self.endpoint.is_some() && self.keeps_failing(attempt.group);
        if let Some(endpoint) = &mut self.endpoint {
            endpoint.started(is_failing);
        }

        self.whole.started(attempt, is_repeat && !has_target, buffer.in_flight_to(dest));
        if has_target {
            let circuit = self.targets.entry(target, attempt.start.at);
            circuit.started(attempt, is_repeat, buffer.in_flight_at(dest, target));
            self.targets.prune(|target| buffer.in_flight_at(dest, target) > 0);
        }
    }

    pub(super) fn timeouts(&self, buffer: &Buffer) -> impl Iterator<Item = Instant> {
        let dest = self.dest;
        let of_group = move |group: Group| {
            self.circuit(group.target)?.timeout(group.is_repeat, buffer.in_flight_at(dest, group.target))
        };
        let held = buffer.held(dest).filter_map(move |(group, _)| of_group(group));
        held.chain(self.whole.timeout(false, buffer.in_flight_to(dest))).chain(self.standby.timeout())
    }

    // Results

    /// Notes that rows of a target were left to the next sweep.
    pub(super) fn swept(&mut self, target: TargetId, now: Instant) {
        self.circuit_mut(target, now).has_swept_rows = true;
    }

    /// Forgets the failures of a message.
    pub(super) fn published(&mut self, record: &Record) {
        self.messages.accepted(record.id);
        self.batches.remove(record.id);
        self.refusals.accepted(record);
    }

    /// Records a request that succeeded. Returns whether rows that were left to the next sweep can now be delivered.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> bool {
        self.events = self.ledger.next_event();
        let target = attempt.group.target;
        let began = attempt.start.number;
        let ended = self.events;
        let parent = self.circuit(target).and_then(|circuit| circuit.parent).unwrap_or(target);

        self.ledger.add_acceptance(parent.get(), (began, ended), now);
        if self.endpoint.is_some() {
            self.ledger.add_acceptance(TargetId::NONE.get(), (began, ended), now);
        }
        self.ledger.lift(target.get(), began, now);
        if target != TargetId::NONE && self.whole.breaker.is_some() {
            self.ledger.lift(TargetId::NONE.get(), began, now);
        }

        self.evidence.accepted(began, ended);
        self.batches.accepted(parent, attempt);
        self.shedding.accepted(attempt);
        self.standby.reset_trials();
        self.last_accepted = Some((target, now));
        self.newly_failing = 0;

        let accept = |circuit: &mut Circuit, bounds| {
            let closed = circuit.accepted(attempt, bounds, now);
            let has_rows = circuit.breaker.is_none() && std::mem::take(&mut circuit.has_swept_rows);
            (has_rows, closed)
        };
        let (mut has_rows, closed) = accept(&mut self.whole, self.bounds);
        self.report_closed(TargetId::NONE, closed);

        if target != TargetId::NONE {
            let bounds = self.targets.bounds();
            let (has_own_rows, closed) = accept(self.targets.entry(target, now), bounds);
            has_rows |= has_own_rows;
            if closed.is_some() {
                // The targets may have failed for one reason, and would otherwise recover one probe at a time.
                has_rows |= self.targets.end_pauses(PROBES_PER_RECOVERY, now);
            }
            self.report_closed(target, closed);
        }
        has_rows
    }

    fn report_closed(&mut self, target: TargetId, breaker: Option<Breaker>) {
        let Some(breaker) = breaker else { return };
        let notice = match self.targets.closed(target) {
            Some(target) => {
                Notice::TargetRecovered { dest: self.dest, target, failing: self.targets.failing() }
            }
            None => Notice::CircuitClosed(self.dest),
        };
        if breaker.is_confirmed() {
            self.notices.push(notice);
        }
    }

    fn report_opened(&mut self, target: TargetId, pause: Duration, reason: String) {
        let dest = self.dest;
        let notice = if target == TargetId::NONE {
            Notice::CircuitOpened { dest, pause, reason }
        } else {
            Notice::TargetFailing {
                dest,
                target: self.targets.name(target),
                failing: self.targets.failing(),
                reason,
            }
        };
        self.notices.push(notice);
    }

    /// Allows every breaker to probe now, at an operator's request.
    pub(super) fn end_pauses(&mut self, now: Instant) {
        self.end_pauses_if(|_, _| true, now);
    }

    /// Applies new settings of the publisher, under which the earlier failures may not recur.
    pub(super) fn reconfigured(&mut self, now: Instant) {
        self.refusals = RefusalLog::default();
        self.end_pauses(now);
    }

    fn end_pauses_if(&mut self, has_ended: impl Fn(TargetId, &Breaker) -> bool, now: Instant) {
        let whole = self.whole.breaker.as_mut().map(|breaker| (TargetId::NONE, breaker));
        for (target, breaker) in self.targets.breakers().chain(whole) {
            if has_ended(target, breaker) {
                breaker.end_pause(now);
            }
        }
    }

    // The destination as a whole

    /// Whether the failing targets are assumed to represent all of them.
    fn are_targets_down(&self) -> bool {
        if self.targets.failing() == 0 || self.newly_failing == 0 {
            return false;
        }

        let is_last_failing = || self.last_accepted.is_none_or(|(target, _)| self.targets.is_failing(target));
        self.newly_failing >= FAILURES_FOR_OUTAGE || is_last_failing()
    }

    /// Expires old outages and updates the reach. Returns whether to probe the destination.
    pub(super) fn tick(&mut self, has_lanes: impl Fn() -> bool, now: Instant) -> bool {
        let lifted = self.ledger.lifted();
        if self.lifted != lifted {
            self.lifted = lifted;
            let relay = self.relay;
            let ledger = self.ledger.clone();
            let is_lifted = |target: TargetId, breaker: &Breaker| {
                breaker.requested_pause(relay).is_some() && ledger.pause(target.get(), now).is_none()
            };
            self.end_pauses_if(is_lifted, now);
        }

        if now >= self.expire_at && !self.standby.is_active() {
            self.expire_at = now + EXPIRY_INTERVAL;
            let is_old = |breaker: &Breaker| {
                breaker.basis() != Basis::Destination && now >= breaker.probe_at(true) + OUTAGE_EXPIRY
            };
            self.targets.forget(is_old);
            let expired = self.whole.breaker.take_if(|breaker| is_old(breaker));
            self.report_closed(TargetId::NONE, expired);
        }

        let was_active = self.standby.is_active();
        let is_down = !self.is_asked_to_wait && (self.whole.breaker.is_some() || self.are_targets_down());
        let probes = self.standby.update(is_down, has_lanes, now);
        if self.standby.is_active() && !was_active {
            self.notices.push(Notice::Standby(self.dest));
        }
        probes
    }

    pub(super) fn probed(&mut self, succeeded: bool, now: Instant) {
        if self.standby.probed(succeeded, now) {
            self.notices.push(Notice::Rejoining(self.dest));
            self.targets.forget(|_| true);
            let closed = std::mem::replace(&mut self.whole, Circuit::new(self.bounds, now)).breaker;
            self.report_closed(TargetId::NONE, closed);
        }
    }

    /// Notes that the relay is entitled to lanes, so its failures are not held against it.
    pub(super) fn granted_share(&mut self) {
        if self.standby.is_active() {
            self.standby.reset_trials();
        }
    }

    /// Whether the other relays should learn of a new kind of failure now.
    pub(super) fn take_announcement(&mut self, now: Instant) -> bool {
        self.refusals.take_announcement(now)
    }

    pub(super) fn succeeded_at(&self) -> Option<Instant> {
        self.last_accepted.map(|(_, at)| at)
    }

    pub(super) fn report(&self, now: Instant) -> DestinationReport {
        // A trial drops the breakers, but only an acceptance ends an outage.
        let outage = |target: TargetId, breaker: &Breaker| {
            let parent = self.circuit(target).and_then(|circuit| circuit.parent).unwrap_or(target);
            let since = self.ledger.with_evidence(parent.get(), now, |evidence| evidence.failing_since(now));
            breaker.report(since, now)
        };
        let targets = self.targets.report(outage);
        let confirmed = self.whole.breaker.as_ref().filter(|breaker| breaker.is_confirmed());
        let whole = confirmed.map(|breaker| outage(TargetId::NONE, breaker));
        let endpoint = self.endpoint.as_ref().map(|_| TargetId::NONE.get());
        let of_targets = || -> Option<Outage> {
            let outage = &targets.first()?.outage;
            let are_several_down = targets.len() > 1 && self.are_targets_down();
            let is_down = are_several_down
                || (self.targets.is_confirmed()
                    && self.ledger.is_down(endpoint, now.checked_sub(outage.duration)?, now));
            is_down.then(|| outage.clone())
        };

        // Without a connection, the relay fails whatever it sends.
        let refusals = if self.is_unreachable() {
            Refusals::default()
        } else {
            self.refusals.report(self.evidence.newest_accepted(), now)
        };

        DestinationReport {
            outage: whole.or_else(of_targets),
            failing_targets: self.targets.failing(),
            reach: self.reach(),
            is_standby: self.standby.is_active(),
            concurrency: self.whole.concurrency.limit(),
            targets,
            refusals: Some(refusals),
            ..DestinationReport::default()
        }
    }

    pub(super) fn reach(&self) -> Reach {
        self.standby.reach()
    }
}
