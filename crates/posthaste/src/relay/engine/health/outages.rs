//! The outages of a destination and its targets. Every breaker opens and closes here, so each change is reported once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::breaker::{Basis, Blocks, Breaker, Trip};
use super::circuit::Circuit;
use super::circuits::Circuits;
use super::decision::{Decision, FAILURES_FOR_OUTAGE, Impact};
use super::failure::FailedRequest;
use crate::health::{DestinationReport, Outage};
use crate::publisher::FailureClass;
use crate::relay::engine::protocol::{Attempt, Notice};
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
pub(super) struct Outages {
    dest: usize,
    circuits: Circuits,
    group: Membership,
    recent: Recent,
    expire_at: Instant,
    notices: Vec<Notice>,
}

impl Outages {
    pub(super) fn new(dest: usize, circuits: Circuits, ledger: Arc<Ledger>, now: Instant) -> Self {
        Self {
            dest,
            circuits,
            group: Membership { relay: ledger.next_event(), lifted: ledger.lifted(), ledger },
            recent: Recent::default(),
            expire_at: now + EXPIRY_INTERVAL,
            notices: Vec::new(),
        }
    }

    pub(super) fn circuits(&self) -> &Circuits {
        &self.circuits
    }

    pub(super) fn circuits_mut(&mut self) -> &mut Circuits {
        &mut self.circuits
    }

    /// Whether the destination fails in a way that another relay may not share.
    pub(super) fn is_down(&self) -> bool {
        !self.recent.is_asked_to_wait && (self.circuits.whole.breaker.is_some() || self.are_targets_down())
    }

    /// Whether the failing targets are assumed to represent all of them.
    fn are_targets_down(&self) -> bool {
        let Recent { accepted, newly_failing, .. } = self.recent;
        if self.circuits.targets.failing() == 0 || newly_failing == 0 {
            return false;
        }
        newly_failing >= FAILURES_FOR_OUTAGE
            || accepted.is_none_or(|(scope, _)| self.circuits.is_failing(scope))
    }

    /// Records a request that succeeded. Returns whether rows that were left to the next sweep can now be delivered.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> bool {
        let scope = attempt.queue_key.scope;
        self.group.ledger.lift(scope, attempt.start.number, now);
        if scope.is_target() && self.circuits.whole.breaker.is_some() {
            self.group.ledger.lift(Scope::Destination, attempt.start.number, now);
        }

        self.circuits.shedding.accepted(attempt);
        self.recent.accepted = Some((scope, now));
        self.recent.newly_failing = 0;

        let mut has_rows = self.accepted_at(Scope::Destination, attempt, now);
        if scope.is_target() {
            has_rows |= self.accepted_at(scope, attempt, now);
        }
        has_rows
    }

    fn accepted_at(&mut self, scope: Scope, attempt: &Attempt, now: Instant) -> bool {
        let circuit = self.circuits.entry(scope, now);
        let closed = circuit.accepted(attempt, now);
        let mut has_rows = circuit.breaker.is_none() && std::mem::take(&mut circuit.has_swept_rows);

        if closed.is_some() && scope.is_target() {
            // The targets may have failed for one reason, and would otherwise recover one probe at a time.
            has_rows |= self.circuits.targets.end_pauses(PROBES_PER_RECOVERY, now);
        }
        self.report_closed(scope, closed);
        has_rows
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
        if has_answered && self.circuits.is_unreachable() {
            self.close(Scope::Destination, attempt.start.number, now);
        }

        self.circuits.reduce_load(request, decision);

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
        self.recent.newly_failing += usize::from(!self.circuits.targets.is_failing(target));
        if self.circuits.targets.open(target, || name) {
            self.trip(part, &Trip { min_pause: self.circuits.targets.shared_pause(), ..*trip }, now, random);
        } else {
            self.trip(Scope::Destination, &Trip { blocks: Blocks::All, ..*trip }, now, random);
        }
    }

    fn trip(&mut self, scope: Scope, trip: &Trip<'_>, now: Instant, random: &mut fastrand::Rng) {
        let is_refusal = trip.basis == Basis::Target && trip.class != FailureClass::Unavailable;
        self.recent.is_asked_to_wait = trip.error.retry_after().is_some() || is_refusal;

        let relay = self.group.relay;
        let breaker = self.circuits.entry(scope, now).breaker.get_or_insert_with(|| Breaker::new(now));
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
            self.circuits.breaker(scope).is_none_or(|own| !own.knows(&pause)).then_some((scope, pause))
        };
        let of_target = || if scope.is_target() { new_pause(scope) } else { None };
        let Some((scope, pause)) = new_pause(Scope::Destination).or_else(of_target) else { return false };
        if scope.target().is_some_and(|target| !self.circuits.targets.open(target, name)) {
            return false;
        }

        self.recent.is_asked_to_wait = true;
        self.circuits.entry(scope, now).breaker = Some(Breaker::adopt(&pause));
        self.report_opened(scope, pause.until - now, pause.reason);
        true
    }

    // Closing

    /// Ends an outage if an attempt that `began` then is recent enough. Returns whether it did.
    pub(super) fn close(&mut self, scope: Scope, began: u64, now: Instant) -> bool {
        let closed = self.circuits.entry(scope, now).close(began);
        let has_closed = closed.is_some();
        self.report_closed(scope, closed);
        has_closed
    }

    /// Ends an inferred outage if the scope has since accepted a record of another relay. Returns whether it did.
    pub(super) fn adopt_recovery(&mut self, scope: Scope, now: Instant) -> bool {
        if !self.circuits.get(scope).is_some_and(Circuit::probes_newest) {
            return false;
        }

        let began = self.group.ledger.with_evidence(scope, now, |evidence| evidence.newest_accepted());
        self.close(scope, began, now)
    }

    /// Ends an outage that was inferred from no more than this many messages, whose failures have another explanation.
    pub(super) fn explain_outage(&mut self, scope: Scope, messages: usize, now: Instant) {
        // The part of a target that a single key uses has no evidence of its own, so its count is zero.
        let unexplained = self.group.ledger.with_evidence(scope, now, |evidence| evidence.unexplained());

        let breaker = &mut self.circuits.entry(scope, now).breaker;
        let explained =
            breaker.take_if(|breaker| breaker.basis() == Basis::Inferred && unexplained <= messages);
        self.report_closed(scope, explained);
    }

    /// Allows the matching breakers to probe now.
    pub(super) fn end_pauses_if(&mut self, has_ended: impl Fn(Scope, &Breaker) -> bool, now: Instant) {
        let whole = self.circuits.whole.breaker.as_mut().map(|breaker| (Scope::Destination, breaker));
        let of_targets =
            self.circuits.targets.breakers().map(|(target, breaker)| (Scope::Target(target), breaker));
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
        self.circuits.targets.forget(is_old);
        let expired = self.circuits.whole.breaker.take_if(|breaker| is_old(breaker));
        self.report_closed(Scope::Destination, expired);
    }

    pub(super) fn forget_outages(&mut self, now: Instant) {
        self.circuits.targets.forget(|_| true);
        let closed =
            std::mem::replace(&mut self.circuits.whole, Circuit::new(self.circuits.targets.bounds(), now))
                .breaker;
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
                target: self.circuits.targets.name(target),
                failing: self.circuits.targets.failing(),
                reason,
            },
        });
    }

    fn report_closed(&mut self, scope: Scope, breaker: Option<Breaker>) {
        let Some(breaker) = breaker else { return };
        let notice = match scope.target().and_then(|target| self.circuits.targets.closed(target)) {
            Some(target) => {
                Notice::TargetRecovered { dest: self.dest, target, failing: self.circuits.targets.failing() }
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
            let since = ledger
                .with_evidence(self.circuits.parent(scope), now, |evidence| evidence.failing_since(now));
            breaker.report(since, now)
        };
        let targets = self.circuits.targets.report(|target, breaker| outage(Scope::Target(target), breaker));

        let confirmed = self.circuits.whole.breaker.as_ref().filter(|breaker| breaker.is_confirmed());
        let whole = confirmed.map(|breaker| outage(Scope::Destination, breaker));
        let of_targets = || -> Option<Outage> {
            let outage = &targets.first()?.outage;
            let are_several_down = targets.len() > 1 && self.are_targets_down();
            let is_down = are_several_down
                || (self.circuits.targets.is_confirmed()
                    && ledger.is_down(endpoint, now.checked_sub(outage.duration)?, now));
            is_down.then(|| outage.clone())
        };

        DestinationReport {
            outage: whole.or_else(of_targets),
            failing_targets: self.circuits.targets.failing(),
            concurrency: self.circuits.whole.concurrency.limit(),
            targets,
            ..DestinationReport::default()
        }
    }
}
