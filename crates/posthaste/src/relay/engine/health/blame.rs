//! Remembers the messages that have failed, and compares each failure with what the target does with other messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashMap;

use super::decision::{Facts, may_count};
use crate::id::MessageId;
use crate::publisher::{FailureCause, FailureScope, PublishError};
use crate::record::Record;
use crate::relay::engine::protocol::Attempt;
use crate::relay::group::{Blame, Evidence, FAILURES_FOR_OUTAGE, Failure, Ledger};
use crate::relay::scope::Scope;

const MAX_MESSAGES: usize = 65_536;
/// The period for unroutable messages begins again if no message has needed it for this long.
const UNROUTABLE_MEMORY: Duration = Duration::from_mins(10);

/// A request that failed.
#[derive(Clone, Copy)]
pub(super) struct FailedRequest<'a> {
    pub(super) attempt: &'a Attempt,
    pub(super) scope: Scope,
    pub(super) error: &'a PublishError,
    /// The number of this event.
    pub(super) number: u64,
    pub(super) now: Instant,
}

#[derive(Debug, Clone, Copy)]
struct History {
    scope: Scope,
    failures: u32,
    latest: Failure,
    /// Whether the latest failure was the first, and has used no attempt.
    is_unpaid: bool,
    backoff: Duration,
    /// When it first failed at this relay, and for how long it had been retried by then.
    since: Instant,
    inherited: Duration,
}

#[derive(Debug)]
pub(super) struct Judge {
    ledger: Arc<Ledger>,
    grace_period: Duration,
    /// Whether the targets are event types for one receiver, whose successes are evidence about each other.
    has_one_receiver: bool,
    messages: HashMap<MessageId, History>,
    /// Once set, a message without a history may have failed at this relay.
    has_forgotten: bool,
    /// The first and the latest time at which each target had an unroutable message.
    unroutable: HashMap<Scope, (Instant, Instant)>,
}

impl Judge {
    pub(super) fn new(ledger: Arc<Ledger>, grace_period: Duration, has_one_receiver: bool) -> Self {
        let (messages, unroutable) = Default::default();
        Self { ledger, grace_period, has_one_receiver, messages, has_forgotten: false, unroutable }
    }

    /// How often a record is known to have failed.
    pub(super) fn failures(&self, record: &Record) -> u32 {
        let stored = record.retried_for().map_or(0, |_| record.attempts.max(1));
        self.messages.get(&record.id).map_or(stored, |history| history.failures)
    }

    pub(super) fn published(&mut self, id: MessageId) {
        // Only a message that had failed ends the period, because a target may accept some and never others.
        if let Some(history) = self.forget(id) {
            self.unroutable.remove(&history.scope);
        }
    }

    /// Forgets a message. Its failure no longer suggests an outage.
    pub(super) fn dead_lettered(&mut self, id: MessageId, now: Instant) {
        if let Some(history) = self.forget(id) {
            self.ledger.fail(history.scope, Some(history.latest), Blame::Lasting, now);
        }
    }

    fn forget(&mut self, id: MessageId) -> Option<History> {
        if self.messages.is_empty() { None } else { self.messages.remove(&id) }
    }

    /// What the row says about a message that has failed before this relay saw it.
    fn inherit(&self, FailedRequest { attempt, scope, now, .. }: FailedRequest<'_>) -> History {
        let record = &attempt.record;
        History {
            scope,
            failures: self.failures(record),
            // It precedes every event of this process.
            latest: Failure { began: 1, ended: 1, was_blamed: record.attempts > 0 },
            is_unpaid: false,
            backoff: Duration::ZERO,
            since: now,
            inherited: record.retried_for().filter(|_| !self.has_forgotten).unwrap_or_default(),
        }
    }

    /// Judges and records a failure. Returns the facts, and the attempts that it uses.
    ///
    /// `in_batch` is the start of an earlier batch that failed with this record in it. While another relay
    /// `may_take_over`, the grace period is not over.
    pub(super) fn failed(
        &mut self,
        request: FailedRequest<'_>,
        in_batch: Option<u64>,
        may_take_over: bool,
    ) -> (Facts, u32) {
        let FailedRequest { attempt, scope, error, number, now } = request;
        let history = self.messages.get(&attempt.record.id).copied().unwrap_or_else(|| self.inherit(request));
        let own = (history.failures > 0).then_some(history.latest);
        let of_batch =
            |began| Failure { began, ..own.unwrap_or(Failure { began, ended: 0, was_blamed: false }) };
        let previous = in_batch.map(of_batch).or(own);

        let evidence = self.ledger.evidence(scope);
        let blame = self.blame(request, previous, &evidence);
        self.ledger.fail(scope, previous, blame, now);

        let [_, target] = evidence;
        let is_alone =
            target.others(previous) == 0 && target.ended_after(history.latest.ended) < FAILURES_FOR_OUTAGE;
        // An outage that has ended during the attempt explains its failure.
        let outlasted = target.ended_after(attempt.start.number);
        let is_excused = outlasted >= if history.latest.was_blamed { FAILURES_FOR_OUTAGE } else { 1 };
        let facts = Facts {
            blame,
            is_own: blame > Blame::None && previous.is_some() && !is_excused,
            is_passed_over: previous.is_some_and(|last| target.has_overtaken(last.began)),
            failures: history.failures,
            attempts: attempt.record.attempts,
            owes_attempt: history.is_unpaid && is_alone,
            is_overdue: self.is_overdue(request, &history, &target) && !may_take_over,
            backoff: history.backoff,
        };
        let has_followers = !attempt.followers.is_empty();
        let cost = if has_followers { 0 } else { facts.cost(error, !self.grace_period.is_zero()) };

        if self.messages.len() >= MAX_MESSAGES {
            self.messages.clear();
            self.unroutable.clear();
            self.has_forgotten = true;
        }
        let history = History {
            scope,
            failures: history.failures.saturating_add(1),
            latest: Failure { began: attempt.start.number, ended: number, was_blamed: blame > Blame::None },
            is_unpaid: history.failures == 0 && cost == 0 && !has_followers && may_count(error),
            backoff: facts.next_backoff(error),
            ..history
        };
        self.messages.insert(attempt.record.id, history);
        (facts, cost)
    }

    fn blame(
        &self,
        request: FailedRequest<'_>,
        previous: Option<Failure>,
        evidence: &[Evidence; 2],
    ) -> Blame {
        let [whole, target] = evidence;
        let began = request.attempt.start.number;
        if whole.others(previous) >= FAILURES_FOR_OUTAGE && !target.has_overtaken(began) {
            return Blame::None;
        }

        // A rare event type may have no second message to compare with. A refusal or a denial usually concerns the whole type.
        let is_comparable = !matches!(request.error.cause(), FailureCause::Busy | FailureCause::Denied);
        let is_lone = self.has_one_receiver && is_comparable && target.others(previous) == 0;
        let as_lone = if is_lone && previous.is_some() { whole.blame(began, previous) } else { Blame::None };
        target.blame(began, previous).max(as_lone)
    }

    /// Whether the grace period that applies to a failure is over. A restart does not begin it again.
    fn is_overdue(&mut self, request: FailedRequest<'_>, history: &History, target: &Evidence) -> bool {
        let FailedRequest { scope, error, now, .. } = request;
        let outage = now - target.failing_since(now).unwrap_or(now);
        let of_message = (now - history.since).saturating_add(history.inherited);
        let inherited = if history.inherited.is_zero() { Duration::ZERO } else { of_message };

        match error.cause() {
            FailureCause::Unroutable(period) if !self.grace_period.is_zero() => {
                let known =
                    self.unroutable.get(&scope).filter(|(_, latest)| now < *latest + UNROUTABLE_MEMORY);
                let since = known.map_or(now, |(first, _)| *first);
                self.unroutable.insert(scope, (since, now));
                inherited.max(now - since) >= period
            }
            // Other keys may have other addresses, so their successes do not end the period.
            _ if error.scope() == Some(FailureScope::Target) => outage.max(of_message) >= self.grace_period,
            _ if target.accepted_at().is_none() => outage.max(inherited) >= self.grace_period,
            _ => outage >= self.grace_period,
        }
    }
}
