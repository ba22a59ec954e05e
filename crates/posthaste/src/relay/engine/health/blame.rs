//! Remembers the messages that have failed, and compares each failure with what the target does with other messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashMap;

use super::decision::{Facts, may_count};
use crate::messages::id::MessageId;
use crate::messages::record::Record;
use crate::publishers::{FailureCause, FailureScope, PublishError};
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
    /// Whether the requests that began around it went unanswered too, before the target recovered.
    pub(super) met_silence: bool,
    /// The number of this event.
    pub(super) number: u64,
    pub(super) now: Instant,
}

#[derive(Debug, Clone, Copy)]
struct History {
    scope: Scope,
    failures: u32,
    /// The start of its first failed attempt, and its latest failure.
    first: u64,
    latest: Failure,
    /// Its first failures, as long as they have used no attempt and no outage explains them.
    unpaid: u32,
    /// The bound of the backoff after its latest failure that used no attempt.
    backoff: Duration,
    /// When it first failed at this relay, and for how long it had been retried by then.
    since: Instant,
    inherited: Duration,
}

/// Whether a failure can show that its message is at fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// An outage has ended during the attempt.
    Excused,
    /// It may be the start of an outage.
    Untested,
    Tested,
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

    /// Ranks the records of a scope: by whether another message has succeeded since they began to fail, and then by their failures.
    pub(super) fn suspicion(&self, scope: Scope) -> impl Fn(&Record) -> (bool, u32) {
        let [_, target] = self.ledger.evidence(scope);
        move |record| {
            let is_passed_over =
                self.messages.get(&record.id).is_some_and(|it| target.has_overtaken(it.first));
            (is_passed_over, self.failures(record))
        }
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
            first: attempt.start.number,
            // It precedes every event of this process.
            latest: Failure { began: 1, ended: 1, was_blamed: record.attempts > 0 },
            unpaid: 0,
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
        let FailedRequest { attempt, scope, error, number, now, .. } = request;
        let history = self.messages.get(&attempt.record.id).copied().unwrap_or_else(|| self.inherit(request));
        let own = (history.failures > 0).then_some(history.latest);
        let of_batch =
            |began| Failure { began, ..own.unwrap_or(Failure { began, ended: 0, was_blamed: false }) };
        let previous = in_batch.map(of_batch).or(own);

        let evidence = self.ledger.evidence(scope);
        let blame = self.blame(request, previous, &evidence);
        self.ledger.fail(scope, previous, blame, now);

        let [_, target] = evidence;
        let standing = standing(request, &history, previous, &evidence);
        let is_alone = target.others(previous) == 0 && !follows_outage(&history, &target);
        let facts = Facts {
            blame,
            is_own: blame > Blame::None && standing == Standing::Tested,
            is_passed_over: previous.is_some_and(|last| target.has_overtaken(last.began)),
            failures: history.failures,
            attempts: attempt.record.attempts,
            owed: if is_alone { history.unpaid } else { 0 },
            is_overdue: self.is_overdue(request, &history, &target) && !may_take_over,
            backoff: history.backoff,
        };
        let has_followers = !attempt.followers.is_empty();
        let cost = if has_followers { 0 } else { facts.cost(error, !self.grace_period.is_zero()) };
        let may_owe = standing == Standing::Untested && (history.failures == 0 || blame > Blame::None);

        if self.messages.len() >= MAX_MESSAGES {
            self.messages.clear();
            self.unroutable.clear();
            self.has_forgotten = true;
        }
        let history = History {
            scope,
            failures: history.failures.saturating_add(1),
            latest: Failure {
                began: attempt.start.number,
                ended: number,
                was_blamed: blame > Blame::None && !request.met_silence,
            },
            unpaid: if may_owe && cost == 0 && !has_followers && may_count(error) {
                facts.owed + 1
            } else {
                0
            },
            backoff: if cost == 0 { facts.next_backoff(error) } else { history.backoff },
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

/// Whether an outage has ended since a message's latest failure, which it may explain.
fn follows_outage(history: &History, target: &Evidence) -> bool {
    target.outage_after(history.latest.ended) >= FAILURES_FOR_OUTAGE
}

fn standing(
    request: FailedRequest<'_>,
    history: &History,
    previous: Option<Failure>,
    [whole, target]: &[Evidence; 2],
) -> Standing {
    let outlasted = target.outage_after(request.attempt.start.number);
    let needed = if history.latest.was_blamed { FAILURES_FOR_OUTAGE } else { 1 };
    // Late answers to earlier requests also arrive when an outage has just begun, so only later ones test a message.
    let is_tested = |last: Failure| {
        let is_overtaken = whole.has_overtaken(last.began);
        if last.was_blamed {
            is_overtaken || history.unpaid == 0 || target.ended_after(history.first) < FAILURES_FOR_OUTAGE
        } else {
            is_overtaken && !follows_outage(history, target)
        }
    };

    match previous {
        _ if request.met_silence => Standing::Excused,
        Some(_) if outlasted >= needed => Standing::Excused,
        Some(last) if is_tested(last) => Standing::Tested,
        _ => Standing::Untested,
    }
}
