//! Handles a failure: gathers the facts, lets [`decide`] judge them, and applies the decision.

use std::time::{Duration, Instant};

use super::HealthTracker;
use super::breaker::{Basis, Blocks, Breaker, Trip, backoff, requested_delay};
use super::decision::{
    Charge, Decision, FAILURES_FOR_OUTAGE, MessageFacts, Policy, RetryDelay, Scope, TargetFacts, decide,
    may_be_busy,
};
use super::endpoint::concerns_endpoint;
use super::history::History;
use super::refusals::Occurrence;
use super::shedding::Hint;
use crate::publisher::{FailureClass, FailureHint, FailureScope, PublishError};
use crate::relay::engine::protocol::{Attempt, TargetId};
use crate::relay::group::{Blame, Failure};
use crate::retry::RetryPolicy;

/// The longest backoff of a message whose failures cost no attempts.
const MAX_MESSAGE_BACKOFF: Duration = Duration::from_mins(1);
/// The time within which a relay that cannot deliver leaves its lanes to another.
const HANDOVER: Duration = Duration::from_secs(10);

/// What to do with a record whose publish failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It waits in memory for the outage to end, or for a smaller batch.
    Requeue,
    /// The retry policy applies, with this many more attempts counted.
    Count(u32),
    /// It is rescheduled in the table without counting an attempt.
    Reschedule { after: Duration, is_awaited: bool },
}

/// A request that failed.
#[derive(Clone, Copy)]
struct Incident<'a> {
    /// The target of its group is what failed: the whole target, or the part that only its key uses.
    attempt: &'a Attempt,
    /// The whole target, which has the evidence.
    target: TargetId,
    error: &'a PublishError,
    now: Instant,
}

impl HealthTracker {
    /// Records a failure and returns what it means for the record. `name` is that of the record's target.
    ///
    /// A batch is judged like its first record, but that costs no attempt. It is split, to find out whether one of its
    /// messages is at fault.
    pub(crate) fn failed(
        &mut self,
        attempt: &mut Attempt,
        error: &PublishError,
        retry: &RetryPolicy,
        name: Option<String>,
        (now, random): (Instant, &mut fastrand::Rng),
    ) -> Verdict {
        self.events = self.ledger.next_event();
        let mut target = name.as_deref().map_or(TargetId::NONE, TargetId::of);
        if self.endpoint.is_some() {
            target = self.charge_at_endpoint(target, attempt, error, now);
        }
        attempt.group.target = self.group_within(target, &attempt.record, false).target;
        if error.key_target().is_some() && error.scope().is_some() && target != TargetId::NONE {
            attempt.group.target = target.of_key(&attempt.record);
            self.circuit_mut(attempt.group.target, now).parent = Some(target);
        }

        let incident = Incident { attempt, target, error, now };
        let is_batch = !attempt.followers.is_empty();
        let earlier_batch = if is_batch {
            let is_slow = now - attempt.start.at >= self.publish_timeout / 4;
            self.batches.split(target, attempt, error, is_slow);
            None
        } else {
            self.batches.explain(target, &attempt.record)
        };

        let policy =
            Policy { retry, grace_period: self.grace_period, is_adaptive: self.bounds.timeout.is_some() };
        let is_scoped = error.scope().is_some() && error.class() != FailureClass::Rejected;
        let (message, facts, latest) =
            if is_scoped { self.gather(incident, earlier_batch) } else { Default::default() };
        let decision = decide(error, message, facts, policy);

        let failures = message.failures.saturating_add(1);
        if is_scoped {
            let charge = if is_batch { Charge::Target } else { decision.charge };
            let history = History { target: attempt.group.target, failures, latest, charge };
            self.messages.insert(attempt.record.id, history);
        }

        if is_scoped && !is_batch {
            let accepted = self.evidence.newest_accepted();
            let occurrence = Occurrence { number: self.events, accepted, is_first: failures == 1, at: now };
            self.refusals.failed(&attempt.record, error, occurrence);
        }

        if may_be_busy(error, policy) {
            self.shed_load(attempt, now);
        }
        if is_scoped && decision.scope == Scope::Key {
            self.explain_outage(incident.attempt, usize::from(message.blame == Blame::None), now);
            let is_new_poison = failures == 2 || (failures > 2 && message.previous != Charge::Message);
            if is_new_poison {
                self.add_poison(target, now);
            }
        }

        let name = error.key_target().map(str::to_owned).or(name).unwrap_or_default();
        self.apply(incident, decision, name, random);

        let requested = requested_delay(error);
        let (after, is_awaited) = match decision.delay {
            RetryDelay::Outage => return Verdict::Requeue,
            RetryDelay::Fixed(after) => (after, false),
            // Only a delay that the destination asked for is worth a write for each key of a batch.
            _ if is_batch && requested.is_none() => return Verdict::Requeue,
            RetryDelay::Backoff { is_awaited } => {
                (backoff(failures, MAX_MESSAGE_BACKOFF, random), is_awaited)
            }
            RetryDelay::Policy if is_batch => (Duration::ZERO, false),
            RetryDelay::Policy if decision.cost > 0 => return Verdict::Count(decision.cost),
            // The breaker paces the repeats, so this delay need not grow.
            RetryDelay::Policy => (retry.delay(attempt.record.attempt(), random), false),
        };
        Verdict::Reschedule { after: after.max(requested.unwrap_or_default()), is_awaited }
    }

    /// Counts the failure of a target that shares an endpoint. Returns which of the two it is charged to.
    fn charge_at_endpoint(
        &mut self,
        target: TargetId,
        attempt: &Attempt,
        error: &PublishError,
        now: Instant,
    ) -> TargetId {
        // If many targets fail, three failures of each would delay the healthy ones for too long.
        let is_widespread =
            self.whole.failures >= FAILURES_FOR_OUTAGE && error.class() == FailureClass::Failed;
        self.whole.failures = self.whole.failures.saturating_add(1);
        let circuit = self.circuit_mut(target, now);
        circuit.failures =
            circuit.failures.saturating_add(if is_widespread { FAILURES_FOR_OUTAGE } else { 1 });

        let fails_alone = circuit.failures >= FAILURES_FOR_OUTAGE && !self.is_blocking_all(TargetId::NONE);
        if concerns_endpoint(error, fails_alone) {
            return TargetId::NONE;
        }

        // An ordinary error shows that the endpoint takes requests again.
        if error.class() == FailureClass::Failed {
            let closed = self.whole.close(attempt.start.number, self.bounds);
            self.report_closed(TargetId::NONE, closed);
        }
        target
    }

    /// Adds a failure to the evidence. `in_batch` is the start of an earlier batch that failed with this record in it.
    fn gather(
        &mut self,
        incident: Incident<'_>,
        in_batch: Option<u64>,
    ) -> (MessageFacts, TargetFacts, [Failure; 2]) {
        let Incident { attempt, target, error, now } = incident;
        // For a denial, accepted records of the same request also count as having overtaken it.
        let began = attempt.start.number - u64::from(error.hint() == Some(FailureHint::Denied));
        let part = attempt.group.target;
        let earlier = self.messages.get(attempt.record.id);
        let previous = |index: usize| {
            let own = earlier.map(|history| history.latest[index]);
            in_batch.map(|began| Failure { began, ..own.unwrap_or_default() }).or(own)
        };
        let by_whole = self.evidence.failed(began, previous(0));
        let (blame, unexplained, since) = self.ledger.with_evidence(target.get(), now, |evidence| {
            (evidence.failed(began, previous(1)), evidence.unexplained(), evidence.failing_since(now))
        });

        let message = MessageFacts {
            blame,
            is_lone: target != TargetId::NONE && by_whole > Blame::None && unexplained == 1,
            failures: earlier.map_or(0, |history| history.failures),
            attempts: attempt.record.attempts,
            previous: earlier.map_or(Charge::Target, |history| history.charge),
        };

        let can_shed = self.blocker(attempt.group).is_none();
        let is_unreachable = self.is_unreachable();
        let circuit = self.circuit_mut(part, now);
        let can_shed = can_shed && circuit.concurrency.can_reduce(attempt.start);
        let opened = circuit.breaker.as_ref().map_or(now, Breaker::since);
        let has_grace = matches!(error.hint(), Some(FailureHint::GracePeriod(_)));
        let facts = TargetFacts {
            unexplained: if part == target { unexplained } else { 1 },
            poison: self.messages.poison(now),
            outage: now - since.map_or(opened, |since| since.min(opened)),
            refused: if has_grace { self.messages.refused(part, now) } else { Duration::ZERO },
            is_unreachable,
            is_of_key: part != target,
            can_shed,
            awaits_peer: self.has_able_peer && now < opened + HANDOVER,
        };

        let failure = |blame| Failure { began, ended: self.events, was_blamed: blame > Blame::None };
        (message, facts, [by_whole, blame].map(failure))
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.whole.breaker.as_ref().is_some_and(|breaker| breaker.basis() == Basis::Destination)
    }

    /// Applies a decision to the circuits.
    fn apply(
        &mut self,
        incident: Incident<'_>,
        decision: Decision,
        name: String,
        random: &mut fastrand::Rng,
    ) {
        let Incident { attempt, target, error, now } = incident;
        let part = attempt.group.target;
        let number = self.events;
        let Decision { class, divisor, .. } = decision;
        self.whole.concurrency.end_silence(now);
        let circuit = self.circuit_mut(part, now);
        circuit.concurrency.end_silence(now);
        let is_timeout = class == FailureClass::Unavailable && error.scope() == Some(FailureScope::Unknown);
        circuit.timeouts += usize::from(is_timeout);

        let trip =
            |basis, blocks| Trip { attempt, error, class, basis, blocks, min_pause: Duration::ZERO, number };
        if decision.scope == Scope::Destination {
            return self.trip(TargetId::NONE, &trip(Basis::Destination, Blocks::All), now, random);
        }
        if self.is_unreachable() && class != FailureClass::Unavailable {
            let closed = self.whole.close(attempt.start.number, self.bounds);
            self.report_closed(TargetId::NONE, closed);
        }

        let Scope::Target(basis, blocks) = decision.scope else { return };
        let affects_target = part == target
            || self.ledger.with_evidence(target.get(), now, |evidence| evidence.unexplained() > 1);
        if affects_target {
            self.ledger.with_evidence(target.get(), now, |evidence| evidence.extend_outage(now));
        }

        // A failed probe does not reduce the concurrency, because its outage is known already.
        if divisor > 1 && self.blocker(attempt.group).is_none() {
            self.circuit_mut(part, now).concurrency.reduce(attempt.start, divisor, number, now);
            // Targets usually share a server, whose queue delays them all.
            if divisor > 2 && !self.whole.has_overtaken(attempt) {
                self.whole.concurrency.reduce(attempt.start, divisor, number, now);
            }
        }

        if part != TargetId::NONE && !self.targets.is_failing(part) {
            self.newly_failing += 1;
        }
        if part == TargetId::NONE {
            self.trip(part, &trip(basis, blocks), now, random);
        } else if self.targets.open(part, || name) {
            let min_pause = self.targets.shared_pause();
            self.trip(part, &Trip { min_pause, ..trip(basis, blocks) }, now, random);
        } else {
            self.trip(TargetId::NONE, &trip(basis, Blocks::All), now, random);
        }
    }

    /// Counts a message whose repeated failure is its own. Several show that the earlier failures were no overload.
    fn add_poison(&mut self, target: TargetId, now: Instant) {
        self.messages.add_poison(now);
        if self.messages.poison(now) == FAILURES_FOR_OUTAGE {
            let initial = self.targets.bounds().initial;
            for target in [TargetId::NONE, target] {
                let concurrency = &mut self.circuit_mut(target, now).concurrency;
                concurrency.restart(concurrency.limit().max(initial));
            }
        }
    }

    /// Adapts the destination's concurrency to overload that no single target shows.
    fn shed_load(&mut self, attempt: &Attempt, now: Instant) {
        let concurrency = &mut self.whole.concurrency;
        match self.shedding.throttled(attempt) {
            Hint::Busy => concurrency.reduce(attempt.start, 2, self.events, now),
            Hint::NotBusy if attempt.group.target != TargetId::NONE => {
                concurrency.restart(concurrency.limit().max(self.bounds.initial));
            }
            _ => {}
        }
    }

    fn trip(&mut self, target: TargetId, trip: &Trip<'_>, now: Instant, random: &mut fastrand::Rng) {
        let is_refusal = trip.basis == Basis::Target && trip.class != FailureClass::Unavailable;
        self.is_asked_to_wait = trip.error.retry_after().is_some() || is_refusal;

        let relay = self.relay;
        let ledger = self.ledger.clone();
        let breaker = self.circuit_mut(target, now).breaker.get_or_insert_with(|| Breaker::new(now));
        let was_confirmed = breaker.is_confirmed();
        let pause = breaker.trip(trip, now, random);
        if pause.is_some()
            && let Some(requested) = breaker.requested_pause(relay)
        {
            ledger.add_pause(target.get(), requested);
        }

        let is_reported = was_confirmed && pause.is_none();
        if !breaker.is_confirmed() || is_reported {
            return;
        }
        let pause = breaker.probe_at(true) - now;
        self.report_opened(target, pause, trip.error.reason().to_owned());
    }

    pub(crate) fn dead_lettered(&mut self, attempt: &Attempt, now: Instant) {
        self.batches.remove(attempt.record.id);
        if self.messages.dead_lettered(attempt.record.id) {
            self.explain_outage(attempt, 1, now);
        }
    }

    /// Ends an outage that was inferred from no more than this many messages, whose failures have another explanation.
    fn explain_outage(&mut self, attempt: &Attempt, messages: usize, now: Instant) {
        let target = attempt.group.target;
        // The part of a target that a single key uses has no evidence of its own, so its count is zero.
        let unexplained = self.ledger.with_evidence(target.get(), now, |evidence| evidence.unexplained());

        let breaker = &mut self.circuit_mut(target, now).breaker;
        let explained =
            breaker.take_if(|breaker| breaker.basis() == Basis::Inferred && unexplained <= messages);
        self.report_closed(target, explained);
    }
}
