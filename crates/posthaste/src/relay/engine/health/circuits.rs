//! The owner of a destination's circuits. Every breaker opens and closes here, so each change is reported once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::breaker::{Basis, Blocks, Breaker, Trip};
use super::circuit::Circuit;
use super::concurrency::{Bounds, Congestion, Role};
use super::decision::{Decision, FAILURES_FOR_OUTAGE, Impact, congestion_of};
use super::failure::FailedRequest;
use super::shedding::{Hint, Shedding};
use super::targets::Targets;
use crate::health::{DestinationReport, Outage};
use crate::publisher::{FailureClass, FailureScope, PublishError};
use crate::relay::engine::buffer::Buffer;
use crate::relay::engine::invariant::ensure;
use crate::relay::engine::protocol::{Attempt, Notice, QueueKey};
use crate::relay::group::Ledger;
use crate::relay::scope::Scope;

/// A target that recovers ends the pauses of this many others.
const PROBES_PER_RECOVERY: usize = 4;
/// The breaker of an outage that nothing has tested for this long is dropped: its messages are gone.
const OUTAGE_EXPIRY: Duration = Duration::from_mins(2);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// A relay's access to what its group knows about the publisher.
#[derive(Debug)]
struct Membership {
    ledger: Arc<Ledger>,
    /// Identifies this relay in the ledger.
    relay: u64,
    /// The ledger's count of lifted pauses, when it was last applied.
    lifted: u64,
}

/// The latest results of any scope.
#[derive(Debug, Default)]
struct Recent {
    accepted: Option<(Scope, Instant)>,
    /// The number of targets that have begun to fail since then.
    newly_failing: usize,
    /// The latest outage is the destination's own request to wait, which any other relay would get too.
    is_asked_to_wait: bool,
}

#[derive(Debug)]
pub(crate) struct Circuits {
    dest: usize,
    whole: Circuit,
    targets: Targets,
    shedding: Shedding,
    group: Membership,
    recent: Recent,
    expire_at: Instant,
    notices: Vec<Notice>,
}

impl Circuits {
    pub(super) fn new(dest: usize, bounds: Bounds, ledger: Arc<Ledger>, now: Instant) -> Self {
        Self {
            dest,
            whole: Circuit::new(bounds, now),
            targets: Targets::new(bounds),
            shedding: Shedding::default(),
            group: Membership { relay: ledger.next_event(), lifted: ledger.lifted(), ledger },
            recent: Recent::default(),
            expire_at: now + EXPIRY_INTERVAL,
            notices: Vec::new(),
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

    pub(super) fn whole(&self) -> &Circuit {
        &self.whole
    }

    pub(super) fn get(&self, scope: Scope) -> Option<&Circuit> {
        scope.target().map_or(Some(&self.whole), |target| self.targets.get(target))
    }

    fn entry(&mut self, scope: Scope, now: Instant) -> &mut Circuit {
        match scope {
            Scope::Destination => &mut self.whole,
            Scope::Target(target) => self.targets.entry(target, now),
        }
    }

    /// The scope that has the evidence for this one.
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

    fn breaker(&self, scope: Scope) -> Option<&Breaker> {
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

    /// Whether the destination fails in a way that another relay may not share.
    pub(super) fn is_down(&self) -> bool {
        !self.recent.is_asked_to_wait && (self.whole.breaker.is_some() || self.are_targets_down())
    }

    /// Whether the failing targets are assumed to represent all of them.
    fn are_targets_down(&self) -> bool {
        let Recent { accepted, newly_failing, .. } = self.recent;
        if self.targets.failing() == 0 || newly_failing == 0 {
            return false;
        }
        newly_failing >= FAILURES_FOR_OUTAGE || accepted.is_none_or(|(scope, _)| self.is_failing(scope))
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

    /// Records a request that succeeded. Returns whether rows that were left to the next sweep can now be delivered.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> bool {
        let scope = attempt.queue_key.scope;
        self.group.ledger.lift(scope, attempt.start.number, now);
        if scope.is_target() && self.whole.breaker.is_some() {
            self.group.ledger.lift(Scope::Destination, attempt.start.number, now);
        }

        self.shedding.accepted(attempt);
        self.recent.accepted = Some((scope, now));
        self.recent.newly_failing = 0;

        let mut has_rows = self.accepted_at(Scope::Destination, attempt, now);
        if scope.is_target() {
            has_rows |= self.accepted_at(scope, attempt, now);
        }
        has_rows
    }

    fn accepted_at(&mut self, scope: Scope, attempt: &Attempt, now: Instant) -> bool {
        let circuit = self.entry(scope, now);
        let closed = circuit.accepted(attempt, now);
        let mut has_rows = circuit.breaker.is_none() && std::mem::take(&mut circuit.has_swept_rows);

        if closed.is_some() && scope.is_target() {
            // The targets may have failed for one reason, and would otherwise recover one probe at a time.
            has_rows |= self.targets.end_pauses(PROBES_PER_RECOVERY, now);
        }
        self.report_closed(scope, closed);
        has_rows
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

    fn reduce_load(&mut self, request: FailedRequest<'_>, decision: Decision) {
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

    // Opening

    /// Applies the decision about a failure. `name` is that of the part that has failed.
    pub(super) fn failed(
        &mut self,
        request: FailedRequest<'_>,
        decision: Decision,
        name: String,
        random: &mut fastrand::Rng,
    ) {
        let FailedRequest { attempt, error, number, now, .. } = request;
        let Decision { class, impact, .. } = decision;
        let has_answered = impact != Impact::Destination && class != FailureClass::Unavailable;
        if has_answered && self.is_unreachable() {
            self.close(Scope::Destination, attempt.start.number, now);
        }

        self.reduce_load(request, decision);

        let trip =
            |basis, blocks| Trip { attempt, error, class, basis, blocks, min_pause: Duration::ZERO, number };
        match impact {
            Impact::Key => {}
            Impact::Target(basis, blocks) => self.open_part(request, &trip(basis, blocks), name, random),
            Impact::Destination => {
                self.trip(Scope::Destination, &trip(Basis::Destination, Blocks::All), now, random);
            }
        }
    }

    fn open_part(
        &mut self,
        request: FailedRequest<'_>,
        trip: &Trip<'_>,
        name: String,
        random: &mut fastrand::Rng,
    ) {
        let FailedRequest { scope, now, .. } = request;
        let part = request.part();
        self.group.ledger.with_evidence(scope, now, |evidence| {
            if part == scope || evidence.unexplained() > 1 {
                evidence.extend_outage(now);
            }
        });

        let Scope::Target(target) = part else { return self.trip(part, trip, now, random) };
        self.recent.newly_failing += usize::from(!self.targets.is_failing(target));
        if self.targets.open(target, || name) {
            self.trip(part, &Trip { min_pause: self.targets.shared_pause(), ..*trip }, now, random);
        } else {
            self.trip(Scope::Destination, &Trip { blocks: Blocks::All, ..*trip }, now, random);
        }
    }

    fn trip(&mut self, scope: Scope, trip: &Trip<'_>, now: Instant, random: &mut fastrand::Rng) {
        let is_refusal = trip.basis == Basis::Target && trip.class != FailureClass::Unavailable;
        self.recent.is_asked_to_wait = trip.error.retry_after().is_some() || is_refusal;

        let relay = self.group.relay;
        let breaker = self.entry(scope, now).breaker.get_or_insert_with(|| Breaker::new(now));
        let was_confirmed = breaker.is_confirmed();
        let is_new_pause = breaker.trip(trip, now, random).is_some();
        let requested = breaker.requested_pause(relay).filter(|_| is_new_pause);

        if breaker.is_confirmed() && (is_new_pause || !was_confirmed) {
            let pause = breaker.probe_at(true) - now;
            self.report_opened(scope, pause, trip.error.reason().to_owned());
        }
        if let Some(requested) = requested {
            self.group.ledger.add_pause(scope, requested);
        }
    }

    /// Takes on a pause that the scope or the whole destination has asked another relay for. Returns whether there was a
    /// new one. `name` names the target.
    pub(super) fn adopt_pause(&mut self, scope: Scope, name: impl FnOnce() -> String, now: Instant) -> bool {
        let new_pause = |scope: Scope| {
            let pause =
                self.group.ledger.pause(scope, now).filter(|pause| pause.relay != self.group.relay)?;
            self.breaker(scope).is_none_or(|own| !own.knows(&pause)).then_some((scope, pause))
        };
        let of_target = || if scope.is_target() { new_pause(scope) } else { None };
        let Some((scope, pause)) = new_pause(Scope::Destination).or_else(of_target) else { return false };
        if scope.target().is_some_and(|target| !self.targets.open(target, name)) {
            return false;
        }

        self.recent.is_asked_to_wait = true;
        self.entry(scope, now).breaker = Some(Breaker::adopt(&pause));
        self.report_opened(scope, pause.until - now, pause.reason);
        true
    }

    // Closing

    /// Ends an outage if an attempt that `began` then is recent enough. Returns whether it did.
    pub(super) fn close(&mut self, scope: Scope, began: u64, now: Instant) -> bool {
        let closed = self.entry(scope, now).close(began);
        let has_closed = closed.is_some();
        self.report_closed(scope, closed);
        has_closed
    }

    /// Ends an inferred outage if the scope has since accepted a record of another relay. Returns whether it did.
    pub(super) fn adopt_recovery(&mut self, scope: Scope, now: Instant) -> bool {
        if !self.get(scope).is_some_and(Circuit::probes_newest) {
            return false;
        }

        let began = self.group.ledger.with_evidence(scope, now, |evidence| evidence.newest_accepted());
        self.close(scope, began, now)
    }

    /// Ends an outage that was inferred from no more than this many messages, whose failures have another explanation.
    pub(super) fn explain_outage(&mut self, scope: Scope, messages: usize, now: Instant) {
        // The part of a target that a single key uses has no evidence of its own, so its count is zero.
        let unexplained = self.group.ledger.with_evidence(scope, now, |evidence| evidence.unexplained());

        let breaker = &mut self.entry(scope, now).breaker;
        let explained =
            breaker.take_if(|breaker| breaker.basis() == Basis::Inferred && unexplained <= messages);
        self.report_closed(scope, explained);
    }

    /// Allows the matching breakers to probe now.
    pub(super) fn end_pauses_if(&mut self, has_ended: impl Fn(Scope, &Breaker) -> bool, now: Instant) {
        let whole = self.whole.breaker.as_mut().map(|breaker| (Scope::Destination, breaker));
        let of_targets = self.targets.breakers().map(|(target, breaker)| (Scope::Target(target), breaker));
        for (scope, breaker) in of_targets.chain(whole) {
            if has_ended(scope, breaker) {
                breaker.end_pause(now);
            }
        }
    }

    /// Ends the requested pauses that another relay has found to be over.
    pub(super) fn end_lifted_pauses(&mut self, now: Instant) {
        let lifted = self.group.ledger.lifted();
        if self.group.lifted == lifted {
            return;
        }

        self.group.lifted = lifted;
        let relay = self.group.relay;
        let ledger = self.group.ledger.clone();
        let is_lifted = |scope, breaker: &Breaker| {
            breaker.requested_pause(relay).is_some() && ledger.pause(scope, now).is_none()
        };
        self.end_pauses_if(is_lifted, now);
    }

    pub(super) fn expire_outages(&mut self, now: Instant) {
        if now < self.expire_at {
            return;
        }

        self.expire_at = now + EXPIRY_INTERVAL;
        let is_old = |breaker: &Breaker| {
            breaker.basis() != Basis::Destination && now >= breaker.probe_at(true) + OUTAGE_EXPIRY
        };
        self.targets.forget(is_old);
        let expired = self.whole.breaker.take_if(|breaker| is_old(breaker));
        self.report_closed(Scope::Destination, expired);
    }

    pub(super) fn forget_outages(&mut self, now: Instant) {
        self.targets.forget(|_| true);
        let closed = std::mem::replace(&mut self.whole, Circuit::new(self.targets.bounds(), now)).breaker;
        self.report_closed(Scope::Destination, closed);
    }

    // Reports

    pub(super) fn notify(&mut self, notice: Notice) {
        self.notices.push(notice);
    }

    pub(super) fn take_notices(&mut self) -> std::vec::Drain<'_, Notice> {
        self.notices.drain(..)
    }

    fn report_opened(&mut self, scope: Scope, pause: Duration, reason: String) {
        let dest = self.dest;
        self.notify(match scope {
            Scope::Destination => Notice::CircuitOpened { dest, pause, reason },
            Scope::Target(target) => Notice::TargetFailing {
                dest,
                target: self.targets.name(target),
                failing: self.targets.failing(),
                reason,
            },
        });
    }

    fn report_closed(&mut self, scope: Scope, breaker: Option<Breaker>) {
        let Some(breaker) = breaker else { return };
        let notice = match scope.target().and_then(|target| self.targets.closed(target)) {
            Some(target) => {
                Notice::TargetRecovered { dest: self.dest, target, failing: self.targets.failing() }
            }
            None => Notice::CircuitClosed(self.dest),
        };
        if breaker.is_confirmed() {
            self.notify(notice);
        }
    }

    pub(super) fn succeeded_at(&self) -> Option<Instant> {
        self.recent.accepted.map(|(_, at)| at)
    }

    /// Describes the outages. The evidence of a shared `endpoint` does not show that a target works.
    pub(super) fn report(&self, endpoint: Option<Scope>, now: Instant) -> DestinationReport {
        let ledger = &self.group.ledger;
        // A trial drops the breakers, but only an acceptance ends an outage.
        let outage = |scope, breaker: &Breaker| {
            let since = ledger.with_evidence(self.parent(scope), now, |evidence| evidence.failing_since(now));
            breaker.report(since, now)
        };
        let targets = self.targets.report(|target, breaker| outage(Scope::Target(target), breaker));

        let confirmed = self.whole.breaker.as_ref().filter(|breaker| breaker.is_confirmed());
        let whole = confirmed.map(|breaker| outage(Scope::Destination, breaker));
        let of_targets = || -> Option<Outage> {
            let outage = &targets.first()?.outage;
            let are_several_down = targets.len() > 1 && self.are_targets_down();
            let is_down = are_several_down
                || (self.targets.is_confirmed()
                    && ledger.is_down(endpoint, now.checked_sub(outage.duration)?, now));
            is_down.then(|| outage.clone())
        };

        DestinationReport {
            outage: whole.or_else(of_targets),
            failing_targets: self.targets.failing(),
            concurrency: self.whole.concurrency.limit(),
            targets,
            ..DestinationReport::default()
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
