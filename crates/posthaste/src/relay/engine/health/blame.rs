//! Keeps the evidence that tells a bad message from an outage, and judges failures by it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::circuits::Circuits;
use super::decision::{
    Charge, Decision, FAILURES_FOR_OUTAGE, Impact, MessageFacts, Policy, TargetFacts, decide,
};
use super::failure::FailedRequest;
use super::history::{Histories, History};
use super::refusals::{Occurrence, RefusalLog};
use crate::id::MessageId;
use crate::publisher::FailureHint;
use crate::record::Record;
use crate::refusals::Refusals;
use crate::relay::group::{Blame, Evidence, Failure, Ledger};
use crate::relay::scope::Scope;

/// The time within which a relay that cannot deliver leaves its lanes to another.
const HANDOVER: Duration = Duration::from_secs(10);

pub(super) struct Judgement {
    pub(super) decision: Decision,
    pub(super) message: MessageFacts,
    /// Whether enough failures have now proved to be the messages' own to rule out overload.
    pub(super) rules_out_overload: bool,
}

#[derive(Debug)]
pub(super) struct Judge {
    messages: Histories,
    refusals: RefusalLog,
    /// What all targets together have accepted from this relay.
    evidence: Evidence,
    /// What each target has accepted from the whole group.
    ledger: Arc<Ledger>,
    /// Whether another relay reports that it can deliver.
    has_able_peer: bool,
}

impl Judge {
    pub(super) fn new(ledger: Arc<Ledger>) -> Self {
        Self {
            messages: Histories::default(),
            refusals: RefusalLog::default(),
            evidence: Evidence::default(),
            ledger,
            has_able_peer: false,
        }
    }

    pub(super) fn set_able_peer(&mut self, exists: bool) {
        self.has_able_peer = exists;
    }

    /// The failures of a message, if it has any.
    pub(super) fn history(&self, id: MessageId) -> Option<History> {
        self.messages.get(id)
    }

    /// Adds an accepted request to the evidence of these scopes.
    pub(super) fn accepted(&mut self, scopes: impl Iterator<Item = Scope>, began: u64, now: Instant) {
        let ended = self.ledger.next_event();
        scopes.for_each(|scope| self.ledger.add_acceptance(scope, (began, ended), now));
        self.evidence.accepted(began, ended);
    }

    pub(super) fn published(&mut self, record: &Record, now: Instant) {
        self.messages.accepted(record.id, now);
        self.refusals.accepted(record);
    }

    /// Forgets a message. Returns whether it had a history.
    pub(super) fn dead_lettered(&mut self, id: MessageId) -> bool {
        self.messages.dead_lettered(id)
    }

    /// Records and judges a failure. `in_batch` is the start of an earlier batch that failed with this record in it.
    pub(super) fn failed(
        &mut self,
        request: FailedRequest<'_>,
        in_batch: Option<u64>,
        circuits: &Circuits,
        policy: Policy<'_>,
    ) -> Judgement {
        let FailedRequest { attempt, error, number, now, .. } = request;
        if !request.needs_evidence() {
            self.messages.touch(attempt.record.id, number);
            let message = MessageFacts::default();
            let decision = decide(error, message, TargetFacts::default(), policy);
            return Judgement { decision, message, rules_out_overload: false };
        }

        let (message, latest) = self.add_evidence(request, in_batch);
        let decision = decide(error, message, self.target_facts(request, circuits), policy);

        let failures = message.failures.saturating_add(1);
        let charge = if request.is_batch() { Charge::Target } else { decision.charge };
        let may_be_quota = matches!(error.hint(), Some(FailureHint::Quota(_)));
        let over_quota_since = may_be_quota.then(|| self.messages.over_quota_since(attempt.record.id, now));
        let history =
            History { scope: request.part(), failures, latest, charge, ended: number, over_quota_since };
        self.messages.insert(attempt.record.id, history);
        if !request.is_batch() {
            let accepted = self.evidence.newest_accepted();
            let occurrence = Occurrence { number, accepted, is_first: failures == 1, at: now };
            self.refusals.failed(&attempt.record, error, occurrence);
        }

        let is_first_repeat = failures == 2 || (failures > 2 && message.previous != Charge::Message);
        let is_new_poison = decision.impact == Impact::Key && is_first_repeat;
        if is_new_poison {
            self.messages.add_poison(now);
        }
        let rules_out_overload = is_new_poison && self.messages.poison(now) == FAILURES_FOR_OUTAGE;
        Judgement { decision, message, rules_out_overload }
    }

    /// Adds a failure to the evidence of the destination and of its scope. Also returns how both have judged it.
    fn add_evidence(
        &mut self,
        request: FailedRequest<'_>,
        in_batch: Option<u64>,
    ) -> (MessageFacts, [Failure; 2]) {
        let FailedRequest { attempt, scope, error, number, now } = request;
        // For a denial, accepted records of the same request also count as having overtaken it.
        let began = attempt.start.number - u64::from(error.hint() == Some(FailureHint::Denied));
        let earlier = self.messages.get(attempt.record.id);
        let previous = |index: usize| {
            let own = earlier.map(|history| history.latest[index]);
            in_batch.map(|began| Failure { began, ..own.unwrap_or_default() }).or(own)
        };

        let by_whole = self.evidence.failed(began, previous(0));
        let (blame, unexplained) = self.ledger.with_evidence(scope, now, |evidence| {
            (evidence.failed(began, previous(1)), evidence.unexplained())
        });

        let message = MessageFacts {
            blame,
            is_lone: scope.is_target() && by_whole > Blame::None && unexplained == 1,
            failures: earlier.map_or(0, |history| history.failures),
            attempts: attempt.record.attempts,
            over_quota: now - self.messages.over_quota_since(attempt.record.id, now),
            previous: earlier.map_or(Charge::Target, |history| history.charge),
        };
        let failure = |blame| Failure { began, ended: number, was_blamed: blame > Blame::None };
        (message, [by_whole, blame].map(failure))
    }

    fn target_facts(&mut self, request: FailedRequest<'_>, circuits: &Circuits) -> TargetFacts {
        let FailedRequest { attempt, scope, error, now, .. } = request;
        let part = request.part();
        let (unexplained, since) = self
            .ledger
            .with_evidence(scope, now, |evidence| (evidence.unexplained(), evidence.failing_since(now)));
        let opened = circuits.opened_at(part).unwrap_or(now);
        let has_grace = matches!(error.hint(), Some(FailureHint::GracePeriod(_)));

        TargetFacts {
            unexplained: if part == scope { unexplained } else { 1 },
            poison: self.messages.poison(now),
            outage: now - since.map_or(opened, |since| since.min(opened)),
            refused: if has_grace { self.messages.refused(part, now) } else { Duration::ZERO },
            is_unreachable: circuits.is_unreachable(),
            is_of_key: part != scope,
            can_shed: circuits.can_shed(attempt),
            awaits_peer: self.has_able_peer && now < opened + HANDOVER,
        }
    }

    /// The failures that other relays compare with their own.
    pub(super) fn refusals(&self, now: Instant) -> Refusals {
        self.refusals.report(self.evidence.newest_accepted(), now)
    }

    pub(super) fn forget_refusals(&mut self) {
        self.refusals = RefusalLog::default();
    }

    pub(super) fn take_announcement(&mut self, now: Instant) -> bool {
        self.refusals.take_announcement(now)
    }
}
