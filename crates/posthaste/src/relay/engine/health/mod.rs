//! The health of one destination: what its failures mean, and how much it and each of its targets may be sent.
//!
//! A failure is charged to the smallest scope that explains it: the message, its target, or the destination. The
//! destination and each target have a [`Circuit`] with a concurrency limit and, during an outage, a breaker.
//!
//! What a target accepts, and the pauses that it asks for, are facts about the target. They are in the group's [`Ledger`].
//! The circuits belong to one relay, because the failures behind them may be those of one outbox's messages.

mod breaker;
mod ceiling;
mod circuit;
mod concurrency;
mod evidence;
mod history;
mod shedding;
mod splits;
mod standby;
mod targets;

use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) use self::breaker::requested_delay;
use self::breaker::{Basis, Blocks, Breaker, Trip, backoff};
use self::ceiling::Ceiling;
use self::circuit::Circuit;
use self::concurrency::Bounds;
use self::evidence::Failure;
use self::history::{Histories, History};
use self::shedding::{Hint, Shedding};
use self::splits::Splits;
use self::standby::Standby;
use self::targets::Targets;
use super::buffer::{Buffer, Pick};
use super::protocol::{Attempt, Group, Notice, Start, TargetId};
use crate::health::{DestinationReport, Outage, Reach};
use crate::id::MessageId;
use crate::publisher::{FailureClass, FailureScope, PublishError};
use crate::relay::config::Config;
use crate::relay::group::Ledger;
use crate::retry::RetryPolicy;

/// The first concurrency of an adaptive target. A destination with targets starts with twice as much, so that one target
/// that hangs leaves slots for the others.
const INITIAL_CONCURRENCY: usize = 8;
/// When this many messages, or targets, fail and none succeeds, all of them are assumed to fail.
const FAILURES_FOR_OUTAGE: usize = 3;
/// The same for errors of the class `Failed`, which are cheap and often concern one kind of message. Trying each key once
/// lets the other kinds through.
const ERRORS_FOR_OUTAGE: usize = 16_384;
/// A target that recovers ends the pauses of this many others.
const PROBES_PER_RECOVERY: usize = 4;
/// The longest backoff of a message whose failures cost no attempts.
const MAX_MESSAGE_BACKOFF: Duration = Duration::from_mins(1);
/// A drain waits for a message that timed out or was throttled until it has failed this often.
const AWAITED_FAILURES: u32 = 6;
/// An outage that nothing has tested for this long is forgotten: its messages are gone.
const OUTAGE_EXPIRY: Duration = Duration::from_mins(2);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// What to do with a record whose publish failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It waits in memory for the outage to end, or for a smaller batch.
    Requeue,
    /// The retry policy applies, with this many more attempts counted.
    Count(u32),
    /// It is rescheduled in the table without counting an attempt.
    Reschedule { after: Duration, is_awaited: bool },
}

fn counts_if_blamed(error: &PublishError, policy: &RetryPolicy) -> bool {
    match error.class() {
        FailureClass::Failed => error.uncounted_retry(policy).is_none(),
        FailureClass::Unavailable => policy.has_explicit_limit(),
        _ => false,
    }
}

#[derive(Debug)]
pub(super) struct Health {
    dest: usize,
    bounds: Bounds,
    grace_period: Duration,
    whole: Circuit,
    targets: Targets,
    messages: Histories,
    splits: Splits,
    ceiling: Ceiling,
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
    /// The targets that began to fail since then.
    newly_failing: usize,
    /// The latest outage is the destination's own request to wait, which any other relay would get too.
    is_asked_to_wait: bool,
    expire_at: Instant,
    notices: Vec<Notice>,
}

impl Health {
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
            messages: Histories::default(),
            splits: Splits::new(relay.settings.window_rows),
            ceiling: Ceiling::default(),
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
            expire_at: now + EXPIRY_INTERVAL,
            notices: Vec::new(),
        }
    }

    pub(super) fn take_notices(&mut self) -> std::vec::Drain<'_, Notice> {
        self.notices.drain(..)
    }

    pub(super) fn has_failed(&self, id: MessageId) -> bool {
        self.messages.get(id).is_some()
    }

    /// The size of the largest batch that a message may join.
    pub(super) fn batch_limit(&self, id: MessageId) -> usize {
        self.splits.limit(id).min(self.ceiling.limit())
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

    /// Whether an outage makes a group wait.
    pub(super) fn is_blocked(&self, group: Group) -> bool {
        self.blocker(group).or_else(|| self.blocker(Group::default())).is_some()
    }

    /// Whether that outage is one that a drain does not wait for.
    pub(super) fn is_refused(&self, group: Group) -> bool {
        [group, Group::default()]
            .into_iter()
            .filter_map(|group| self.blocker(group))
            .any(Breaker::is_refusing)
    }

    /// Whether, and which, record of a group may start now.
    pub(super) fn permit(&self, group: Group, buffer: &Buffer, now: Instant) -> Option<Pick> {
        let (dest, is_in_flight) = (self.dest, |ticket| buffer.is_in_flight(ticket));
        let has_target = group.target != TargetId::NONE;
        if group.is_repeat && self.is_blocking_all(group.target) {
            // A record that has not failed yet is a better probe.
            let first_tries = buffer.held_len(dest, Group { is_repeat: false, ..group });
            if first_tries > 0 || !has_target && buffer.has_ready(dest) {
                return None;
            }
        }
        let (in_flight, is_repeat) = (buffer.in_flight_to(dest), group.is_repeat);
        let whole = self.whole.permit(is_repeat && !has_target, in_flight, is_in_flight, now)?;
        let mut own = Pick::Oldest;
        if let Some(target) = self.targets.get(group.target).filter(|_| has_target) {
            let in_flight = buffer.in_flight_at(dest, group.target);
            own = target.permit(is_repeat, in_flight, is_in_flight, now)?;
            // What the destination allows beyond its limit is for targets that are within theirs.
            if whole == Pick::Newest && in_flight >= target.concurrency.limit() {
                return None;
            }
        }
        // A repeat is likely to be slow again, so it gets no slot beyond a limit. During an outage of the destination,
        // the repeat of a target may still serve as the probe.
        let may_probe = has_target && self.whole.breaker.is_some();
        let is_extra = own == Pick::Newest || whole == Pick::Newest && !may_probe;
        (!is_repeat || !is_extra).then_some(own.max(whole))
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
        let of_target = || (target != TargetId::NONE).then(|| new_pause(target))?;
        let Some((target, pause)) = new_pause(TargetId::NONE).or_else(of_target) else { return false };
        if target != TargetId::NONE && !self.targets.open(target, name) {
            return false;
        }
        self.is_asked_to_wait = true;
        self.circuit_mut(target, now).breaker = Some(Breaker::adopt(&pause));
        self.report_opened(target, pause.until - now, pause.reason);
        true
    }

    pub(super) fn next_start(&mut self, now: Instant) -> Start {
        self.events = self.ledger.next_event();
        Start { number: self.events, at: now }
    }

    pub(super) fn started(&mut self, attempt: &Attempt, buffer: &Buffer) {
        let (Group { target, is_repeat }, dest) = (attempt.group, self.dest);
        let has_target = target != TargetId::NONE;
        if has_target
            && self.bounds.initial == self.targets.bounds().initial
            && self.bounds.initial < self.bounds.max
        {
            self.bounds.initial = (self.bounds.initial * 2).min(self.bounds.max);
            self.whole.concurrency.restart(self.bounds.initial.max(self.whole.concurrency.limit()));
        }
        self.whole.started(attempt, is_repeat && !has_target, buffer.in_flight_to(dest));
        if has_target {
            self.targets.entry(target, attempt.start.at).started(
                attempt,
                is_repeat,
                buffer.in_flight_at(dest, target),
            );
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
    pub(super) fn published(&mut self, id: MessageId) {
        self.messages.accepted(id);
        self.splits.remove(id);
    }

    /// Records a request that succeeded. Returns whether rows that were left to the next sweep can now be delivered.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> bool {
        self.events = self.ledger.next_event();
        let (target, number, was_down) = (attempt.group.target, self.events, self.are_targets_down());
        self.ledger.add_acceptance(target.get(), (attempt.start.number, number), now);
        if target != TargetId::NONE && self.whole.breaker.is_some() {
            self.ledger.lift(TargetId::NONE.get(), attempt.start.number, now);
        }
        self.ceiling.accepted(attempt.members().count());
        self.shedding.accepted(attempt);
        self.standby.accepted();
        (self.last_accepted, self.newly_failing) = (Some((target, now)), 0);
        let accept = |circuit: &mut Circuit, bounds| {
            circuit.evidence.accepted(attempt.start.number, number);
            circuit.concurrency.accepted(attempt.start, bounds, now);
            let closed = circuit.close(attempt, bounds);
            (circuit.breaker.is_none() && std::mem::take(&mut circuit.has_swept_rows), closed)
        };
        let (mut has_rows, closed) = accept(&mut self.whole, self.bounds);
        self.report_closed(TargetId::NONE, closed);
        if target != TargetId::NONE {
            let bounds = self.targets.bounds();
            let (has_own_rows, closed) = accept(self.targets.entry(target, now), bounds);
            has_rows |= has_own_rows;
            if closed.is_some() {
                // The targets may have failed for one reason, and would otherwise recover one probe at a time.
                has_rows |=
                    self.targets.end_pauses(if was_down { usize::MAX } else { PROBES_PER_RECOVERY }, now);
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
        self.notices.extend(breaker.is_confirmed().then_some(notice));
    }

    pub(super) fn dead_lettered(&mut self, attempt: &Attempt, now: Instant) {
        self.splits.remove(attempt.record.id);
        if self.messages.get(attempt.record.id).is_some() {
            self.messages.dead_lettered(attempt.record.id);
            self.explain_outage(attempt.group.target, 1, now);
        }
    }

    /// Ends an outage that was inferred from no more than this many messages, whose failures have another explanation.
    fn explain_outage(&mut self, target: TargetId, messages: usize, now: Instant) {
        let Circuit { breaker, evidence, .. } = self.circuit_mut(target, now);
        let explained =
            breaker.take_if(|it| it.basis() == Basis::Inferred && evidence.unexplained() <= messages);
        self.report_closed(target, explained);
    }

    /// Records a failure and decides what it means. `name` names the record's target.
    ///
    /// A batch is judged like its first record, but that costs no attempt. It is split, to find out whether one of its
    /// messages is at fault.
    pub(super) fn failed(
        &mut self,
        attempt: &Attempt,
        error: &PublishError,
        policy: &RetryPolicy,
        name: impl FnOnce() -> String,
        (now, random): (Instant, &mut fastrand::Rng),
    ) -> Verdict {
        let size = attempt.members().count();
        self.ceiling.failed(size);
        if size == 1 {
            let in_batch = self.splits.explain(&attempt.record);
            return self.charge((attempt, in_batch), error, policy, name, (now, random));
        }
        // Halving a batch that timed out would make the other messages wait for one timeout after another.
        let is_slow = now - attempt.start.at >= self.publish_timeout / 4;
        let limit = if is_slow { 1 } else { size.div_ceil(2) };
        let records = attempt.members().map(|member| &*member.record);
        self.splits.add(records, limit, error.scope().map(|_| attempt.start.number));
        let verdict = self.charge((attempt, None), error, policy, name, (now, random));
        self.messages.excuse(attempt.record.id);
        // Only a delay that the destination asked for is worth a write.
        let after = requested_delay(error).max(error.uncounted_retry(policy));
        match after.filter(|_| verdict != Verdict::Requeue) {
            Some(after) => {
                let is_awaited = matches!(verdict, Verdict::Reschedule { is_awaited: true, .. });
                Verdict::Reschedule { after, is_awaited }
            }
            None => Verdict::Requeue,
        }
    }

    /// `in_batch` is the start of an earlier batch that failed with this record in it.
    fn charge(
        &mut self,
        (attempt, in_batch): (&Attempt, Option<u64>),
        error: &PublishError,
        policy: &RetryPolicy,
        name: impl FnOnce() -> String,
        (now, random): (Instant, &mut fastrand::Rng),
    ) -> Verdict {
        self.events = self.ledger.next_event();
        let (class, target) = (error.class(), attempt.group.target);
        let is_outage = matches!(class, FailureClass::Unavailable | FailureClass::Throttled { .. });
        let scope = error.scope().filter(|_| class != FailureClass::Rejected);
        self.whole.failed(attempt, now);
        self.circuit_mut(target, now).failed(attempt, now);
        if scope.is_none() && is_outage {
            let trip = self.new_trip(attempt, error, Basis::Destination, Blocks::All);
            self.trip(TargetId::NONE, &trip, now, random);
            return Verdict::Requeue;
        }
        let is_unreachable = self.whole.breaker.as_ref().is_some_and(|it| it.basis() == Basis::Destination);
        if is_unreachable && class != FailureClass::Unavailable {
            let closed = self.whole.close(attempt, self.bounds);
            self.report_closed(TargetId::NONE, closed);
        }
        let uncounted = error.uncounted_retry(policy);
        let Some(scope) = scope else {
            return uncounted
                .map_or(Verdict::Count(1), |after| Verdict::Reschedule { after, is_awaited: false });
        };

        let (mut history, is_blamed) = self.judge(attempt, in_batch, class, scope, now);
        let may_be_busy = self.bounds.timeout.is_some()
            && matches!(class, FailureClass::Throttled { .. })
            && error.retry_after().is_none();
        if may_be_busy {
            self.shed_load(attempt, is_blamed, now);
        }
        let was_uncounted = std::mem::take(&mut history.is_uncounted);
        if is_blamed {
            // A restart of the server also loses requests that later ones overtake, so one such failure is not enough.
            let could_count = counts_if_blamed(error, policy);
            history.is_uncounted = could_count && is_outage && history.failures == 1;
            self.messages.insert(attempt.record.id, history);
            if history.failures == 2 {
                self.messages.add_poison(now);
            }
            if could_count && !history.is_uncounted {
                return Verdict::Count(
                    1 + u32::from(was_uncounted && !policy.is_exhausted(attempt.record.attempt())),
                );
            }
            let after = uncounted.unwrap_or_else(|| backoff(history.failures, MAX_MESSAGE_BACKOFF, random));
            return Verdict::Reschedule {
                after,
                is_awaited: is_outage && history.failures < AWAITED_FAILURES,
            };
        }

        // Fewer simultaneous requests may be all that the target asks for.
        let is_relieved = self.reduce_concurrency(attempt, class, scope, now) && may_be_busy;
        let outage = self.circuit(target).and_then(|circuit| circuit.breaker.as_ref());
        let since = outage.map_or(history.since, |breaker| breaker.since().min(history.since));
        let could_count = counts_if_blamed(error, policy);
        let counts =
            could_count && !is_outage && (policy.has_explicit_limit() || now - since >= self.grace_period);
        history.is_uncounted =
            history.failures == 1 && scope == FailureScope::Unknown && could_count && !counts;
        self.messages.insert(attempt.record.id, history);
        let scope = if is_relieved { FailureScope::Unknown } else { scope };
        let (basis, blocks) = self.extent(target, error, scope, counts, now);
        self.newly_failing += usize::from(target != TargetId::NONE && !self.targets.is_failing(target));
        let trip = self.new_trip(attempt, error, basis, blocks);
        if target == TargetId::NONE {
            self.trip(target, &trip, now, random);
        } else if self.targets.open(target, name) {
            self.trip(target, &Trip { min_pause: self.targets.shared_pause(), ..trip }, now, random);
        } else {
            self.trip(TargetId::NONE, &Trip { blocks: Blocks::All, ..trip }, now, random);
        }
        if is_outage {
            Verdict::Requeue
        } else if counts {
            Verdict::Count(1)
        } else {
            // The breaker paces the repeats, so this delay need not grow.
            let after = uncounted.unwrap_or_else(|| policy.delay(attempt.record.attempt(), random));
            Verdict::Reschedule { after, is_awaited: false }
        }
    }

    /// Adds a failure to the evidence. Returns the message's history, and whether the failure is its own.
    fn judge(
        &mut self,
        attempt: &Attempt,
        in_batch: Option<u64>,
        class: FailureClass,
        scope: FailureScope,
        now: Instant,
    ) -> (History, bool) {
        let (target, began, ended) = (attempt.group.target, attempt.start.number, self.events);
        if let Some((began, ended)) = self.ledger.acceptance(target.get()) {
            self.circuit_mut(target, now).evidence.catch_up(began, ended);
        }
        let earlier = self.messages.get(attempt.record.id);
        let previous = |index: usize| {
            let own = earlier.map(|history| history.latest[index]);
            let of_batch = |began| Failure { began, ..own.unwrap_or_default() };
            in_batch.map(of_batch).or(own)
        };
        let by_whole = self.whole.evidence.blames(began, previous(0));
        let own = &mut self.circuit_mut(target, now).evidence;
        let by_target = if target == TargetId::NONE { by_whole } else { own.blames(began, previous(1)) };
        let is_throttled = matches!(class, FailureClass::Throttled { .. });
        let is_blamed = match scope {
            // A receiver can also rate-limit a single message, again and again.
            FailureScope::Target => {
                is_throttled && previous(1).is_some_and(|last| own.has_overtaken(last.began))
            }
            // One message alone does not show that its target fails.
            FailureScope::Unknown => by_target || by_whole && !is_throttled && own.unexplained() == 1,
        };
        if is_blamed {
            self.explain_outage(target, usize::from(!by_target), now);
        }
        let latest = [by_whole, by_target].map(|was_blamed| Failure { began, ended, was_blamed });
        let first = History { since: now, failures: 1, latest, is_uncounted: false };
        let next =
            |earlier: History| History { failures: earlier.failures.saturating_add(1), latest, ..earlier };
        (earlier.map_or(first, next), is_blamed)
    }

    /// What an outage of a target blocks.
    fn extent(
        &self,
        target: TargetId,
        error: &PublishError,
        scope: FailureScope,
        counts: bool,
        now: Instant,
    ) -> (Basis, Blocks) {
        let is_cheap = error.class() == FailureClass::Failed && error.retry_after().is_none();
        // The more failures have turned out to be the messages' own, the more it takes to suggest an outage.
        let needed = if is_cheap { usize::MAX } else { FAILURES_FOR_OUTAGE + 8 * self.messages.poison(now) }
            .min(ERRORS_FOR_OUTAGE);
        let unexplained = self.circuit(target).map_or(0, |circuit| circuit.evidence.unexplained());
        match scope {
            _ if counts => (Basis::Inferred, Blocks::Nothing),
            FailureScope::Target => (Basis::Target, Blocks::All),
            FailureScope::Unknown if unexplained >= needed => (Basis::Inferred, Blocks::All),
            FailureScope::Unknown => (Basis::Inferred, Blocks::Repeats),
        }
    }

    /// Reduces the concurrency where a throttled request shows overload that its own target's circuit does not see.
    fn shed_load(&mut self, attempt: &Attempt, is_blamed: bool, now: Instant) {
        let (target, latest) = (attempt.group.target, self.events);
        let concurrency = match self.shedding.throttled(attempt) {
            Hint::TargetIsBusy if is_blamed => &mut self.circuit_mut(target, now).concurrency,
            Hint::DestinationIsBusy => &mut self.whole.concurrency,
            Hint::NotBusy if target != TargetId::NONE => {
                return self
                    .whole
                    .concurrency
                    .restart(self.whole.concurrency.limit().max(self.bounds.initial));
            }
            _ => return,
        };
        concurrency.reduce(attempt.start, 2, latest, now);
    }

    /// Returns whether the target now gets fewer requests than when this one started.
    fn reduce_concurrency(
        &mut self,
        attempt: &Attempt,
        class: FailureClass,
        scope: FailureScope,
        now: Instant,
    ) -> bool {
        let (target, start, latest) = (attempt.group.target, attempt.start, self.events);
        let is_adaptive = self.bounds.timeout.is_some();
        let is_timeout = is_adaptive && class == FailureClass::Unavailable && scope == FailureScope::Unknown;
        let is_refusal = scope == FailureScope::Target
            || is_adaptive
                && class != FailureClass::Failed
                && self.messages.poison(now) < FAILURES_FOR_OUTAGE;
        // A probe tests an outage that is known already.
        if self.blocker(attempt.group).is_some() {
            return false;
        }
        let divisor = if is_timeout { 4 } else { 2 };
        let is_reduced =
            is_refusal && self.circuit_mut(target, now).concurrency.reduce(start, divisor, latest, now);
        // Targets usually share a server, whose queue delays them all.
        if is_timeout && !self.whole.evidence.has_overtaken(start.number) {
            self.whole.concurrency.reduce(start, 4, latest, now);
        }
        is_reduced
    }

    fn new_trip<'a>(
        &self,
        attempt: &'a Attempt,
        error: &'a PublishError,
        basis: Basis,
        blocks: Blocks,
    ) -> Trip<'a> {
        Trip { attempt, error, basis, blocks, min_pause: Duration::ZERO, number: self.events }
    }

    fn trip(&mut self, target: TargetId, trip: &Trip<'_>, now: Instant, random: &mut fastrand::Rng) {
        self.is_asked_to_wait = trip.error.retry_after().is_some()
            || trip.basis == Basis::Target && trip.error.class() != FailureClass::Unavailable;
        let (relay, ledger) = (self.relay, self.ledger.clone());
        let breaker = self.circuit_mut(target, now).breaker.get_or_insert_with(|| Breaker::new(now));
        let was_confirmed = breaker.is_confirmed();
        let pause = breaker.trip(trip, now, random);
        if let Some(requested) = pause.and_then(|_| breaker.requested_pause(relay)) {
            ledger.add_pause(target.get(), requested);
        }
        if !breaker.is_confirmed() || was_confirmed && pause.is_none() {
            return;
        }
        let pause = breaker.probe_at(true) - now;
        self.report_opened(target, pause, trip.error.reason().to_owned());
    }

    fn report_opened(&mut self, target: TargetId, pause: Duration, reason: String) {
        let dest = self.dest;
        self.notices.push(if target == TargetId::NONE {
            Notice::CircuitOpened { dest, pause, reason }
        } else {
            Notice::TargetFailing {
                dest,
                target: self.targets.name(target),
                failing: self.targets.failing(),
                reason,
            }
        });
    }

    /// Allows every breaker to probe now, at an operator's request.
    pub(super) fn end_pauses(&mut self, now: Instant) {
        self.end_pauses_if(|_, _| true, now);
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
        let is_last_failing = || self.last_accepted.is_none_or(|(target, _)| self.targets.is_failing(target));
        self.targets.failing() > 0
            && (self.newly_failing >= FAILURES_FOR_OUTAGE || self.newly_failing > 0 && is_last_failing())
    }

    /// Expires old outages and updates the reach. Returns whether to probe the destination.
    pub(super) fn tick(&mut self, has_lanes: impl Fn() -> bool, now: Instant) -> bool {
        let lifted = self.ledger.lifted();
        if std::mem::replace(&mut self.lifted, lifted) != lifted {
            let (relay, ledger) = (self.relay, self.ledger.clone());
            let is_lifted = |target: TargetId, breaker: &Breaker| {
                breaker.requested_pause(relay).is_some() && ledger.pause(target.get(), now).is_none()
            };
            self.end_pauses_if(is_lifted, now);
        }
        if now >= self.expire_at && !self.standby.is_active() {
            self.expire_at = now + EXPIRY_INTERVAL;
            let is_old =
                |it: &Breaker| it.basis() != Basis::Destination && now >= it.probe_at(true) + OUTAGE_EXPIRY;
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
            self.messages = Histories::default();
        }
    }

    pub(super) fn succeeded_at(&self) -> Option<Instant> {
        self.last_accepted.map(|(_, at)| at)
    }

    pub(super) fn report(&self, now: Instant) -> DestinationReport {
        let targets = self.targets.report(now);
        let whole = self.whole.breaker.as_ref().filter(|it| it.is_confirmed()).map(|it| it.report(now));
        let of_targets = || -> Option<Outage> {
            Some(targets.get(1).and(targets.first()).filter(|_| self.are_targets_down())?.outage.clone())
        };
        DestinationReport {
            outage: whole.or_else(of_targets),
            failing_targets: self.targets.failing(),
            reach: self.reach(),
            concurrency: self.whole.concurrency.limit(),
            targets,
            ..DestinationReport::default()
        }
    }

    pub(super) fn reach(&self) -> Reach {
        self.standby.reach()
    }
}
