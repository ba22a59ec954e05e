//! The health of one destination: what its failures mean, and what it and each of its targets may be sent.
//!
//! A failure is first of all a fact about its message. The [`Judge`] decides whether it uses an attempt, and how long the
//! message waits in the table. Only patterns of failures affect other messages: they lower the limits of the [`Load`], and
//! open the [`Circuits`], which pace the requests. [`Admission`] reads both to decide what starts.
//!
//! The circuits belong to one relay, because the failures behind them may be those of one outbox's messages. The group has
//! the destination's limit, the evidence, and the pauses that a target asks for.
//!
//! # Terms
//!
//! - A *target* is an address within a destination that can fail alone, such as a topic or an event type of a webhook.
//! - A *scope* is what a circuit or a limit applies to: the whole destination, or one target.
//! - A *repeat* is a record whose publish has failed before. Its next failure says nothing about the load.
//! - *Evidence* is the record of which attempts a scope accepted and which failed, in their order. It shows whether a
//!   message fails alone, or together with all others.
//! - A *queue* has the waiting records of one scope: either its repeats or its other records. A [`QueueKey`] names it.
//! - A *slot* is the capacity for one request in flight.
//! - A *group* is a set of relays that share publishers and limits.

mod admission;
mod batches;
mod blame;
mod breaker;
mod circuit;
mod circuits;
mod decision;
mod flood;
mod load;
mod probes;
mod refusals;
mod standby;

use std::sync::Arc;
use std::time::{Duration, Instant};

use self::admission::{Admission, Opening, Order, Precedence};
use self::batches::Batches;
use self::blame::{FailedRequest, Judge};
use self::breaker::{Basis, Blocks, Breaker, Trip};
use self::circuits::Circuits;
pub(super) use self::decision::Verdict;
use self::decision::{Facts, batch_verdict, is_refusal, is_unreachable, needs_evidence, requested_delay};
use self::load::Load;
use self::refusals::RefusalLog;
use self::standby::Standby;
use super::buffer::Buffer;
use super::protocol::{Attempt, Notice, QueueKey};
use crate::messages::id::MessageId;
use crate::messages::record::Record;
use crate::publishers::{FailureCause, FailureScope, PublishError};
use crate::relay::capacity::Capacity;
use crate::relay::config::Config;
use crate::relay::destination::DestinationConfig;
use crate::relay::group::{Blame, Ending, FailingPlace, Ledger, Limit, Permit, SharedLimit, Start};
use crate::relay::retry::RetryPolicy;
use crate::relay::scope::Scope;
use crate::stores::reports::refusals::Refusals;
use crate::stores::reports::{DestinationReport, Reach};

/// The time within which a relay that cannot deliver leaves its lanes to another.
const HANDOVER: Duration = Duration::from_secs(10);
/// Plain errors are cheap, so each key is tried once. They pace all records only once this many messages have failed.
const ERRORS_FOR_OUTAGE: usize = 16_384;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// What a destination can start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Record(MessageId),
    /// It has records, but its limit is used up.
    AwaitsSlot,
    Nothing,
}

#[derive(Debug)]
pub(super) struct HealthTracker {
    dest: usize,
    relay: Arc<Config>,
    ledger: Arc<Ledger>,
    circuits: Circuits,
    load: Load,
    judge: Judge,
    order: Order,
    batches: Batches,
    refusals: RefusalLog,
    standby: Standby,
    /// Whether another relay reports that it can deliver.
    has_able_peer: bool,
    expire_at: Instant,
}

impl HealthTracker {
    pub(super) fn new(dest: usize, relay: &Arc<Config>, random: fastrand::Rng, now: Instant) -> Self {
        let config = &relay.destinations[dest];
        let ledger = relay.member.ledger(&config.name, config.instance);
        Self {
            dest,
            relay: relay.clone(),
            circuits: Circuits::new(dest, ledger.clone()),
            load: Load::new(config, &relay.member),
            judge: Judge::new(ledger.clone(), config.grace_period, config.has_event_type_targets()),
            ledger,
            order: Order::new(random),
            batches: Batches::new(relay.settings.window_rows),
            refusals: RefusalLog::default(),
            standby: Standby::default(),
            has_able_peer: false,
            expire_at: now + EXPIRY_INTERVAL,
        }
    }

    fn config(&self) -> &DestinationConfig {
        &self.relay.destinations[self.dest]
    }

    pub(super) fn circuits(&self) -> &Circuits {
        &self.circuits
    }

    pub(super) fn take_notices(&mut self) -> std::vec::Drain<'_, Notice> {
        self.circuits.notices.drain(..)
    }

    /// The queue in which a record of a scope waits.
    pub(super) fn queue_key(&self, scope: Scope, record: &Record) -> QueueKey {
        QueueKey { scope, is_repeat: self.judge.failures(record) > 0 }
    }

    /// The rows of the largest batch that a message may join.
    pub(super) fn message_limit(&self, id: MessageId) -> usize {
        self.batches.message_limit(id)
    }

    /// The largest batch that a scope takes.
    pub(super) fn batch_limit(&self, scope: Scope) -> Capacity {
        self.batches.target_limit(scope)
    }

    // What may start

    fn admission(&self) -> Admission<'_> {
        let has_one_endpoint = self.config().has_event_type_targets();
        Admission {
            dest: self.dest,
            has_one_endpoint,
            circuits: &self.circuits,
            load: &self.load,
            judge: &self.judge,
        }
    }

    /// Whether the oldest records of a queue must make room for the newest.
    pub(super) fn needs_newest(&self, queue_key: QueueKey) -> bool {
        self.admission().needs_newest(queue_key)
    }

    /// Whether rows of a scope were left to the next sweep since it accepted a record.
    pub(super) fn has_overflowed(&self, scope: Scope) -> bool {
        self.circuits.get(scope).is_some_and(|circuit| circuit.has_swept_rows)
    }

    /// Whether a queue is healthy, and is limited only by the latency of its target.
    pub(super) fn follows_latency(&self, queue_key: QueueKey, buffer: &Buffer, now: Instant) -> bool {
        let admission = self.admission();
        !admission.is_doubtful(queue_key)
            && !admission.fills_buffer(queue_key.scope, &self.order, buffer)
            && self.load.is(queue_key.scope, |limit| limit.follows_latency(now))
    }

    /// The destination's limit, which the relays of the group share.
    pub(super) fn limit(&self) -> Arc<SharedLimit> {
        self.load.whole.clone()
    }

    /// The record to start next.
    pub(super) fn choose(&mut self, buffer: &mut Buffer, failing: &FailingPlace, now: Instant) -> Choice {
        let dest = self.dest;
        self.load.end_abandoned(dest, buffer, &mut self.circuits, now);
        let is_paused = self.circuits.whole.blocker(false).is_some_and(|it| now < it.probe_at());
        if is_paused || (!buffer.has_ready(dest) && buffer.held(dest).len() == 0) {
            self.order.awaits_failing_slot = false;
            return Choice::Nothing;
        }

        let whole = self.load.whole.lock();
        let opening = Opening {
            permit: whole.permit(now),
            retry_share: whole.retry_share(),
            is_slow: whole.is_slow(),
            now,
        };
        drop(whole);
        if opening.permit == Permit::Nothing {
            return Choice::AwaitsSlot;
        }

        let has_one_endpoint = self.config().has_event_type_targets();
        let admission = Admission {
            dest,
            has_one_endpoint,
            circuits: &self.circuits,
            load: &self.load,
            judge: &self.judge,
        };
        admission.choose(&mut self.order, buffer, failing, opening).map_or(Choice::Nothing, Choice::Record)
    }

    /// Applies a pause that another relay of the group was asked for. Returns whether there was one. `name` names the target.
    pub(super) fn adopt_pause(&mut self, scope: Scope, name: impl FnOnce() -> String, now: Instant) -> bool {
        self.circuits.adopt_pause(scope, name, now)
    }

    pub(super) fn next_start(&self, now: Instant) -> Start {
        Start { number: self.ledger.next_event(), at: now, relay: self.relay.member.id() }
    }

    /// `share` is this process's part of the destination's load.
    pub(super) fn started(
        &mut self,
        attempt: &Attempt,
        buffer: &Buffer,
        failing: &mut FailingPlace,
        share: f64,
    ) {
        let precedence = self.admission().precedence(attempt.queue_key, &self.order, buffer);
        self.order.started(attempt, precedence, buffer);
        let is_split = self.batches.is_unexplained(attempt.record.id);
        self.load.started(attempt, is_split, &mut self.circuits, share);
        if precedence == Precedence::Doubtful {
            failing.update(self.load.doubtful(), false);
        }
        self.circuits.started(attempt.queue_key, attempt.start.at);
    }

    /// Tells the group what this relay has in flight and waits for, once nothing more can start.
    pub(super) fn end_turn(
        &mut self,
        buffer: &Buffer,
        failing: &mut FailingPlace,
        is_active: bool,
        now: Instant,
    ) {
        self.load.end_abandoned(self.dest, buffer, &mut self.circuits, now);
        let waits = is_active && self.order.awaits_failing_slot && buffer.held(self.dest).len() > 0;
        failing.update(self.load.doubtful(), waits);
    }

    pub(super) fn timeouts(&self, buffer: &Buffer) -> impl Iterator<Item = Instant> {
        let scopes = buffer.held(self.dest).map(|(queue_key, _)| queue_key.scope).chain([Scope::Destination]);
        let of_scopes = scopes.flat_map(|scope| {
            [
                self.circuits.breaker(scope).map(Breaker::probe_at),
                self.load.target(scope).and_then(Limit::probe_at),
            ]
        });
        of_scopes.chain([self.load.whole.lock().probe_at(), self.standby.timeout()]).flatten()
    }

    // Results

    /// Notes that rows of a scope were left to the next sweep.
    pub(super) fn swept(&mut self, scope: Scope) {
        self.circuits.entry(scope).has_swept_rows = true;
    }

    /// Forgets the failures of a message.
    pub(super) fn published(&mut self, record: &Record) {
        self.judge.published(record.id);
        self.refusals.published(record);
        self.batches.remove(record.id);
    }

    /// Records a request that succeeded. Returns whether rows that were left to the next sweep can now be delivered.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> bool {
        let Attempt { start, queue_key: QueueKey { scope, .. }, .. } = *attempt;
        self.ledger.accept(scope, start.number, now);
        self.refusals.accepted(start.number);
        self.batches.accepted(scope, attempt);
        self.order.accepted(attempt);
        self.standby.reset_trials();
        self.circuits.accepted(scope, now);

        let mut has_rows = false;
        for scope in scope.and_destination() {
            self.close(scope, |breaker| !breaker.is_declared_after(start.number));
            if self.circuits.get(scope).is_some_and(|it| it.has_swept_rows && it.breaker.is_none()) {
                self.circuits.entry(scope).has_swept_rows = false;
                has_rows = true;
            }
        }
        self.load.ended(start, Ending::Accepted, &mut self.circuits, now);
        has_rows
    }

    fn close(&mut self, scope: Scope, matches: impl FnOnce(&Breaker) -> bool) {
        if self.circuits.close_if(scope, matches).is_some_and(|it| it.has_stopped_all()) {
            self.load.recover(scope);
        }
    }

    /// Records a failure and returns what it means for the record. `name` is that of the record's target.
    ///
    /// A batch is judged like its first record, but that costs no attempt. It is split, to find out whether one of its
    /// messages is at fault.
    pub(super) fn failed(
        &mut self,
        attempt: &Attempt,
        error: &PublishError,
        retry: &RetryPolicy,
        name: Option<&str>,
        (now, random): (Instant, &mut fastrand::Rng),
    ) -> Verdict {
        let number = self.ledger.next_event();
        let scope = Scope::of(name);
        let met_silence = error.cause() == FailureCause::Timeout
            && self.load.is(scope, |limit| limit.met_silence(attempt.start));
        let request = FailedRequest { attempt, scope, error, met_silence, number, now };
        let in_batch = self.split_batch(request);

        let (facts, cost) = if needs_evidence(error) {
            self.judge.failed(request, in_batch, self.may_hand_over(request))
        } else {
            Facts::by_class(attempt.record.attempts, error)
        };
        let runs = self.reduce_load(request, facts.is_passed_over, cost);
        self.update_circuits(request, (facts.blame, cost), runs, name.unwrap_or_default(), random);

        if !attempt.followers.is_empty() {
            return batch_verdict(error);
        }
        if needs_evidence(error) {
            self.refusals.failed(&attempt.record, error, (number, facts.failures == 0), now);
        }
        if is_unreachable(error) { Verdict::Requeue } else { facts.verdict(error, cost, retry, random) }
    }

    /// Whether another relay may succeed, and is about to get the lanes.
    fn may_hand_over(&self, FailedRequest { scope, now, .. }: FailedRequest<'_>) -> bool {
        self.has_able_peer && self.circuits.breaker(scope).is_none_or(|it| now < it.since() + HANDOVER)
    }

    /// Ends a failed request. Returns whether the destination, and whether the target, refuses a run of requests.
    fn reduce_load(&mut self, request: FailedRequest<'_>, is_passed_over: bool, cost: u32) -> [bool; 2] {
        let FailedRequest { attempt, error, now, .. } = request;
        let ending = match error.cause() {
            _ if !needs_evidence(error) && !is_unreachable(error) => Ending::Other,
            FailureCause::Timeout => Ending::TimedOut,
            _ if is_refusal(error) && cost == 0 && !is_unreachable(error) => Ending::Refused,
            _ => Ending::Other,
        };

        self.order.was_refused |= ending == Ending::Refused;
        if attempt.queue_key.is_repeat {
            for scope in attempt.queue_key.scope.and_destination() {
                let retries = &mut self.circuits.entry(scope).retries;
                retries.failed(is_passed_over && is_refusal(error), requested_delay(error), now);
            }
        }
        self.load.ended(attempt.start, ending, &mut self.circuits, now)
    }

    /// Opens and closes the circuits after a failure.
    fn update_circuits(
        &mut self,
        request: FailedRequest<'_>,
        (blame, cost): (Blame, u32),
        [whole_refuses, target_refuses]: [bool; 2],
        name: &str,
        random: &mut fastrand::Rng,
    ) {
        let FailedRequest { attempt, scope, error, number, now, .. } = request;
        let began = attempt.start.number;
        let trip = |basis| Trip { error, basis, began, number, now };
        let endpoint = if self.config().has_one_endpoint { Scope::Destination } else { scope };
        let is_paced = |scope| self.circuits.get(scope).is_some_and(|it| it.blocker(false).is_some());
        let [paces_whole, paces_target] =
            [whole_refuses || is_paced(endpoint), target_refuses || is_paced(scope)];

        if is_unreachable(error) {
            return self.circuits.trip(Scope::Destination, trip(Basis::Declared), name, random);
        }
        let delays_singly = self.circuits.get(scope).is_some_and(|it| it.retries.are_delayed_singly(now));
        let speaks_for_all =
            (error.scope() == Some(FailureScope::Target) && !delays_singly) || paces_target || paces_whole;
        if needs_evidence(error)
            && requested_delay(error).is_some()
            && speaks_for_all
            && !error.is_confined_to_key()
        {
            return self.circuits.trip(endpoint, trip(Basis::Declared), name, random);
        }

        // The destination has taken the request. After a plain error, it also wants further ones.
        self.ledger.lift(scope, began, now);
        let is_cheap = !is_refusal(error) && error.cause() != FailureCause::Timeout;
        for scope in scope.and_destination() {
            let ends_pacing = is_cheap && scope != request.scope;
            self.close(scope, |it| !it.is_declared_after(began) && (it.is_declared() || ends_pacing));
        }
        if !needs_evidence(error) {
            return;
        }

        let [_, evidence] = self.ledger.evidence(scope);
        let blocks = match (paces_target && !is_cheap) || evidence.others(None) >= ERRORS_FOR_OUTAGE {
            _ if cost > 0 => Blocks::Nothing,
            true => Blocks::All,
            false => Blocks::Repeats,
        };
        match blame {
            Blame::Fresh if !target_refuses => self.close(scope, |it| !it.is_declared()),
            Blame::Lasting if cost > 0 => {}
            Blame::Lasting => self.circuits.trip(scope, trip(Basis::BadMessages), name, random),
            _ => self.circuits.trip(scope, trip(Basis::Inferred { blocks }), name, random),
        }
        if endpoint != scope && paces_whole && !is_cheap {
            self.circuits.trip(endpoint, trip(Basis::Inferred { blocks: Blocks::All }), name, random);
        }
    }

    /// Splits a batch that has failed. For a single record, returns the start of the failed batch that it explains.
    fn split_batch(&mut self, request: FailedRequest<'_>) -> Option<u64> {
        let FailedRequest { attempt, scope, error, now, .. } = request;
        if attempt.followers.is_empty() {
            return self.batches.explain(scope, &attempt.record);
        }

        let is_slow = now - attempt.start.at >= self.config().publish_timeout / 4;
        self.batches.split(scope, attempt, error, is_slow);
        None
    }

    /// Forgets a message, and an outage that was inferred from it alone.
    pub(super) fn dead_lettered(&mut self, attempt: &Attempt, now: Instant) {
        let scope = attempt.queue_key.scope;
        self.batches.remove(attempt.record.id);
        self.judge.dead_lettered(attempt.record.id, now);

        let [_, evidence] = self.ledger.evidence(scope);
        self.close(scope, |it| !it.is_declared() && evidence.others(None) == 0);
    }

    // The destination as a whole

    /// Allows every breaker to probe now, at an operator's request.
    pub(super) fn end_pauses(&mut self, now: Instant) {
        self.circuits.end_pauses_if(|_, _| true, now);
    }

    /// Notes that an operator has ended a pause of the destination.
    pub(super) fn resumed(&mut self, now: Instant) {
        self.standby.resumed();
        self.end_pauses(now);
    }

    /// Applies new settings of the publisher, under which the earlier failures may not recur.
    pub(super) fn reconfigured(&mut self, now: Instant) {
        self.refusals = RefusalLog::default();
        self.end_pauses(now);
    }

    /// Notes whether another relay reports that it can deliver.
    pub(super) fn set_able_peer(&mut self, exists: bool) {
        self.has_able_peer = exists;
    }

    /// Expires old outages and updates the standby state. Returns whether to probe the destination.
    pub(super) fn tick(&mut self, has_lanes: impl Fn() -> bool, now: Instant) -> bool {
        let was_standby = self.standby.is_active();
        self.circuits.end_lifted_pauses(now);
        if !was_standby && now >= self.expire_at {
            self.expire_at = now + EXPIRY_INTERVAL;
            self.circuits.expire(now);
        }

        let probes = self.standby.update(self.circuits.is_down(), has_lanes, now);
        if self.standby.is_active() && !was_standby {
            self.circuits.notices.push(Notice::Standby(self.dest));
        }
        probes
    }

    pub(super) fn probed(&mut self, succeeded: bool, now: Instant) {
        if self.standby.probed(succeeded, now) {
            self.circuits.notices.push(Notice::Rejoining(self.dest));
            self.circuits.forget(|_| true);
            self.load.recover(Scope::Destination);
        }
    }

    /// Notes that the relay was given a share of the lanes. A standby relay then restarts its count of failed trials.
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
        self.circuits.succeeded_at()
    }

    pub(super) fn report(&self, now: Instant) -> DestinationReport {
        // Without a connection, the relay fails whatever it sends.
        let is_unreachable = self.circuits.whole.breaker.as_ref().is_some_and(Breaker::is_unreachable);
        DestinationReport {
            reach: self.reach(),
            is_standby: self.standby.is_active(),
            refusals: Some(if is_unreachable { Refusals::default() } else { self.refusals.report(now) }),
            concurrency: self.load.whole.lock().size(),
            ..self.circuits.report(now)
        }
    }

    pub(super) fn reach(&self) -> Reach {
        self.standby.reach()
    }
}
