//! The circuits of a destination and its targets: what they block, and how their concurrency follows the load.
//!
//! Their breakers open and close only in [`Outages`](super::outages::Outages).

use std::time::Instant;

use super::breaker::{Basis, Breaker};
use super::circuit::Circuit;
use super::concurrency::{Bounds, Congestion, Role};
use super::decision::{Decision, FAILURES_FOR_OUTAGE, congestion_of};
use super::failure::FailedRequest;
use super::shedding::{Hint, Shedding};
use super::targets::Targets;
use crate::publisher::{FailureClass, FailureScope, PublishError};
use crate::relay::engine::buffer::Buffer;
use crate::relay::engine::invariant::ensure;
use crate::relay::engine::protocol::{Attempt, QueueKey};
use crate::relay::scope::Scope;

#[derive(Debug)]
pub(crate) struct Circuits {
    /// The circuit of the destination as a whole.
    pub(super) whole: Circuit,
    pub(super) targets: Targets,
    pub(super) shedding: Shedding,
}

impl Circuits {
    pub(super) fn new(bounds: Bounds, now: Instant) -> Self {
        Self {
            whole: Circuit::new(bounds, now),
            targets: Targets::new(bounds),
            shedding: Shedding::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.targets.len() + 1
    }

    pub(crate) fn check(&self) {
        ensure(self.whole.parent.is_none(), "the destination is not a part of a target");
        self.whole.concurrency.check();
        self.targets.check();
    }

    pub(super) fn get(&self, scope: Scope) -> Option<&Circuit> {
        scope.target().map_or(Some(&self.whole), |target| self.targets.get(target))
    }

    pub(super) fn entry(&mut self, scope: Scope, now: Instant) -> &mut Circuit {
        match scope {
            Scope::Destination => &mut self.whole,
            Scope::Target(target) => self.targets.entry(target, now),
        }
    }

    /// The target of a part. Any other scope is its own parent.
    pub(super) fn parent(&self, scope: Scope) -> Scope {
        self.get(scope).and_then(|circuit| circuit.parent).unwrap_or(scope)
    }

    // Outages

    pub(crate) fn failing_targets(&self) -> usize {
        self.targets.failing()
    }

    /// Whether the scope is a target with an outage.
    pub(crate) fn is_failing(&self, scope: Scope) -> bool {
        scope.target().is_some_and(|target| self.targets.is_failing(target))
    }

    pub(super) fn breaker(&self, scope: Scope) -> Option<&Breaker> {
        self.get(scope)?.breaker.as_ref()
    }

    fn blocker(&self, queue_key: QueueKey) -> Option<&Breaker> {
        self.get(queue_key.scope)?.blocker(queue_key.is_repeat)
    }

    pub(super) fn opened_at(&self, scope: Scope) -> Option<Instant> {
        self.breaker(scope).map(Breaker::since)
    }

    /// When a queue may probe, if an outage of its own scope makes it wait.
    pub(crate) fn probe_at(&self, queue_key: QueueKey) -> Option<Instant> {
        Some(self.blocker(queue_key)?.probe_at(queue_key.is_repeat))
    }

    /// Whether an outage makes a queue wait.
    pub(crate) fn is_blocked(&self, queue_key: QueueKey) -> bool {
        self.blocker(queue_key).is_some() || self.is_blocking_all(Scope::Destination)
    }

    /// Whether a queue is blocked by an outage that a drain does not wait for.
    pub(crate) fn is_refused(&self, queue_key: QueueKey) -> bool {
        [queue_key, QueueKey::default()]
            .into_iter()
            .filter_map(|queue_key| self.blocker(queue_key))
            .any(Breaker::is_refusing)
    }

    pub(super) fn is_blocking_all(&self, scope: Scope) -> bool {
        self.blocker(QueueKey { scope, is_repeat: false }).is_some()
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.breaker(Scope::Destination).is_some_and(|breaker| breaker.basis() == Basis::Destination)
    }

    // Requests

    /// `share` is this relay's part of the destination's load.
    pub(super) fn started(&mut self, attempt: &Attempt, buffer: &Buffer, has_one_endpoint: bool, share: f64) {
        let QueueKey { scope, is_repeat } = attempt.queue_key;
        let in_flight = |scope| buffer.in_flight_at(attempt.dest, scope);
        let (own, total) = (in_flight(scope), in_flight(Scope::Destination));

        let is_separate = scope.is_target() && !has_one_endpoint;
        if is_separate {
            self.whole.concurrency.on_separate_endpoint();
        }

        let [of_whole, of_target] = roles(is_separate.then_some(own), total, share);
        self.whole.started(attempt, is_repeat && !scope.is_target(), total, of_whole);
        if scope.is_target() {
            self.entry(scope, attempt.start.at).started(attempt, is_repeat, own, of_target);
            self.targets.prune(|target| in_flight(Scope::Target(target)) > 0);
        }
    }

    /// Notes that rows of a scope were left to the next sweep.
    pub(super) fn swept(&mut self, scope: Scope, now: Instant) {
        self.entry(scope, now).has_swept_rows = true;
    }

    /// Gives the part of a target that one key uses its own circuit.
    pub(super) fn add_part(&mut self, part: Scope, parent: Scope, now: Instant) {
        self.entry(part, now).parent = Some(parent);
    }

    /// Counts a failure of a target that shares its slots.
    pub(super) fn count_failure(&mut self, scope: Scope, error: &PublishError, now: Instant) {
        // If many targets fail, or a handler hangs, three failures of each would delay the healthy ones for too long.
        let is_costly = self.whole.failures >= FAILURES_FOR_OUTAGE || error.is_timeout();
        let weight = if is_costly && error.class() == FailureClass::Failed { FAILURES_FOR_OUTAGE } else { 1 };
        self.whole.failures = self.whole.failures.saturating_add(1);

        let circuit = self.entry(scope, now);
        circuit.failures = circuit.failures.saturating_add(weight);
    }

    pub(super) fn keeps_failing(&self, scope: Scope) -> bool {
        self.get(scope).is_some_and(|circuit| circuit.failures >= FAILURES_FOR_OUTAGE)
    }

    // Load

    /// Whether a scope is responding, and its limit follows from its latency rather than from failures.
    pub(crate) fn is_paced(&self, scope: Scope, now: Instant) -> bool {
        self.get(scope).is_some_and(|circuit| circuit.concurrency.is_paced(now))
    }

    /// Whether the concurrency of an attempt's scope can be lower than when it started.
    pub(super) fn can_shed(&self, attempt: &Attempt) -> bool {
        let can_reduce =
            self.get(attempt.queue_key.scope).is_none_or(|it| it.concurrency.can_reduce(attempt.start));
        can_reduce && self.blocker(attempt.queue_key).is_none()
    }

    /// Adapts the destination's concurrency to overload that no single target shows.
    pub(super) fn shed_load(&mut self, FailedRequest { attempt, error, now, .. }: FailedRequest<'_>) {
        let concurrency = &mut self.whole.concurrency;
        match self.shedding.throttled(attempt) {
            Hint::Busy => concurrency.on_refusal(attempt.start, congestion_of(error), now),
            Hint::NotBusy if attempt.queue_key.scope.is_target() => concurrency.on_spurious_congestion(),
            _ => {}
        }
    }

    /// Notes that the recent failures were those of single messages.
    pub(super) fn rule_out_overload(&mut self, scope: Scope, now: Instant) {
        for scope in [Scope::Destination, scope] {
            self.entry(scope, now).concurrency.on_spurious_congestion();
        }
    }

    pub(super) fn reduce_load(&mut self, request: FailedRequest<'_>, decision: Decision) {
        let FailedRequest { attempt, error, now, .. } = request;
        let part = request.part();
        let is_timeout =
            decision.class == FailureClass::Unavailable && error.scope() == Some(FailureScope::Unknown);

        // Throttling does not reduce the concurrency during an outage, because the breaker handles it.
        let is_blocked = self.blocker(attempt.queue_key).is_some();
        let congestion = decision.congestion.filter(|it| !is_blocked || *it != Congestion::Throttling);
        self.entry(part, now).concurrency.on_failure(attempt, is_timeout, congestion, now);

        if let Some(parent) = self.entry(part, now).parent {
            self.entry(parent, now).concurrency.forget(attempt.start);
        }

        // Targets usually share a server, whose queue delays them all.
        if part.is_target() {
            self.whole.concurrency.on_failure(attempt, is_timeout, congestion.filter(|_| is_timeout), now);
        }
    }
}

/// The roles of the destination's and the target's controller. `own` counts the requests of a target with its own endpoint.
#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
fn roles(own: Option<usize>, total: usize, share: f64) -> [Role; 2] {
    let Some(own) = own else { return [Role::Searches { share }, Role::Follows] };

    // A queue that one endpoint has filled must not lower the limit for the others.
    let is_dominant = own > 1 && own * 4 > total * 3;
    let of_whole = if is_dominant { Role::Delegates { slots: own * 2 } } else { Role::Searches { share } };
    [of_whole, Role::Searches { share: share * own as f64 / total as f64 }]
}
