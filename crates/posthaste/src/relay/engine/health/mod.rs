//! The health of one destination: what its failures mean, and how much it and each of its targets may be sent.
//!
//! A failure is charged to the smallest scope that explains it: the message, its target, or the destination. The
//! destination and each target have a [`Circuit`] with a concurrency limit and, during an outage, a breaker.
//!
//! The [`Judge`] keeps the evidence and decides about a failure, and [`Circuits`] applies that decision. What a target
//! accepts and refuses, and the pauses that it asks for, are in the group's [`Ledger`]. The circuits belong to one relay,
//! because the failures behind them may be those of one outbox's messages.

mod batches;
mod blame;
mod breaker;
mod circuit;
mod circuits;
mod concurrency;
mod decision;
mod endpoint;
mod failure;
mod history;
mod refusals;
mod repeats;
mod shedding;
mod slots;
mod standby;
mod targets;

use std::sync::Arc;
use std::time::Instant;

use self::batches::Batches;
use self::blame::{Judge, Judgement};
pub(super) use self::breaker::requested_delay;
use self::circuit::Circuit;
use self::circuits::Circuits;
use self::concurrency::Bounds;
use self::decision::{Impact, Policy, may_be_busy};
use self::endpoint::concerns_endpoint;
use self::failure::FailedRequest;
pub(super) use self::failure::Verdict;
use self::repeats::RepeatOrder;
use self::slots::SharedSlots;
use self::standby::Standby;
use super::buffer::{Buffer, Pick};
use super::protocol::{Attempt, Notice, QueueKey, Start, TARGET_CURSORS};
use crate::health::{DestinationReport, Reach};
use crate::id::MessageId;
use crate::publisher::{FailureClass, PublishError};
use crate::record::Record;
use crate::refusals::Refusals;
use crate::relay::capacity::Capacity;
use crate::relay::config::Config;
use crate::relay::destination::DestinationConfig;
use crate::relay::group::{Blame, Ledger, Place};
use crate::relay::scope::Scope;
use crate::retry::RetryPolicy;

#[derive(Debug)]
pub(super) struct HealthTracker {
    dest: usize,
    relay: Arc<Config>,
    ledger: Arc<Ledger>,
    circuits: Circuits,
    judge: Judge,
    /// Set if the targets compete for the slots of one endpoint, or for the few that their publisher allows.
    slots: Option<SharedSlots>,
    repeats: RepeatOrder,
    batches: Batches,
    standby: Standby,
}

impl HealthTracker {
    pub(super) fn new(dest: usize, relay: &Arc<Config>, now: Instant) -> Self {
        let config = &relay.destinations[dest];
        let ledger = relay.member.ledger(&config.name, config.instance);
        let bounds = Bounds::new(config.max_in_flight, config.latency_limit);

        Self {
            dest,
            relay: relay.clone(),
            circuits: Circuits::new(dest, bounds, ledger.clone(), now),
            judge: Judge::new(ledger.clone()),
            ledger,
            slots: (config.has_one_endpoint || config.has_own_limit).then(SharedSlots::default),
            repeats: RepeatOrder::default(),
            batches: Batches::new(relay.settings.window_rows),
            standby: Standby::default(),
        }
    }

    fn config(&self) -> &DestinationConfig {
        &self.relay.destinations[self.dest]
    }

    /// The scope of the endpoint, if all targets share one.
    fn shared_endpoint(&self) -> Option<Scope> {
        self.config().has_one_endpoint.then_some(Scope::Destination)
    }

    pub(super) fn circuits(&self) -> &Circuits {
        &self.circuits
    }

    pub(super) fn take_notices(&mut self) -> std::vec::Drain<'_, Notice> {
        self.circuits.take_notices()
    }

    /// The queue in which a record of a scope waits.
    pub(super) fn queue_key(&self, scope: Scope, record: &Record) -> QueueKey {
        let failed_at = self.judge.history(record.id).map(|history| history.scope);
        // A failure that was charged to a shared endpoint is repeated at that endpoint's pace.
        let endpoint = self.shared_endpoint().filter(|endpoint| failed_at == Some(*endpoint));
        QueueKey {
            scope: endpoint.unwrap_or_else(|| self.narrow(scope, record)),
            is_repeat: failed_at.is_some(),
        }
    }

    /// The part of a scope that a record's key uses, while that part fails. Otherwise the scope itself.
    fn narrow(&self, scope: Scope, record: &Record) -> Scope {
        if self.circuits.failing_targets() == 0 {
            return scope;
        }
        scope.of_key(record).filter(|part| self.circuits.is_failing(*part)).unwrap_or(scope)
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

    /// Whether only the newest records of a queue may succeed.
    pub(super) fn needs_newest(&self, queue_key: QueueKey) -> bool {
        let needs_newest = |scope| self.circuits.get(scope).is_some_and(Circuit::needs_newest);
        !queue_key.is_repeat
            && (self.shared_endpoint().is_some_and(needs_newest) || needs_newest(queue_key.scope))
    }

    /// Whether the destination is to be tested with the newest record of all its targets.
    pub(super) fn tests_with_newest(&self, buffer: &Buffer, now: Instant) -> bool {
        let fails_as_one = self.shared_endpoint().is_some() || self.circuits.whole().needs_newest();
        fails_as_one && self.permit(QueueKey::default(), buffer, now) == Some(Pick::Newest)
    }

    /// Whether a queue starts only if no other record can.
    pub(super) fn yields(&self, queue_key: QueueKey, buffer: &Buffer) -> bool {
        match &self.slots {
            Some(slots) => slots.prefers_healthy() && self.keeps_failing(queue_key),
            None => self.is_flooding(queue_key.scope, buffer),
        }
    }

    /// Whether a target's backlog would make the other targets wait for long. Its records are then held, so that those
    /// beyond its allowance return to the table. Each such target can have a cursor to read them again.
    fn is_flooding(&self, scope: Scope, buffer: &Buffer) -> bool {
        let dest = self.dest;
        let has_large_part =
            || buffer.in_flight_at(dest, scope) * TARGET_CURSORS >= buffer.in_flight_to(dest).max(1);
        scope.is_target() && buffer.quota(dest).is_slow() && has_large_part()
    }

    fn keeps_failing(&self, QueueKey { scope, is_repeat }: QueueKey) -> bool {
        match scope {
            Scope::Destination => is_repeat && self.circuits.is_blocking_all(scope),
            Scope::Target(_) => self.circuits.keeps_failing(scope),
        }
    }

    /// Tells the group how many slots the failing targets hold or whether they wait, and learns if another slot is free.
    pub(super) fn share_failing_slots(
        &mut self,
        buffer: &Buffer,
        place: &mut Place,
        is_active: bool,
        now: Instant,
    ) {
        if self.slots.is_none() {
            return;
        }

        let failing = buffer.busy_targets(self.dest).filter(|(scope, _)| self.circuits.keeps_failing(*scope));
        let requests = failing.map(|(_, requests)| requests).sum();
        let waits = is_active && requests == 0 && self.is_failing_target_next(buffer, now);

        let is_free = place.failing.update(requests, waits);
        self.slots.iter_mut().for_each(|slots| slots.set_failing_slot(is_free));
    }

    /// Whether a failing target has the oldest record that needs only a slot. It then starts on that target's next turn.
    fn is_failing_target_next(&self, buffer: &Buffer, now: Instant) -> bool {
        let held = buffer.held(self.dest).filter_map(|(queue_key, ids)| Some((*ids.front()?, queue_key)));
        let oldest = held
            .chain(buffer.next_ready(self.dest, Pick::Oldest))
            .filter(|(_, queue_key)| self.needs_only_slot(*queue_key, buffer, now))
            .reduce(
                |first, second| if buffer.earlier(first.0, second.0) == first.0 { first } else { second },
            );
        oldest.is_some_and(|(_, queue_key)| queue_key.scope.is_target() && self.keeps_failing(queue_key))
    }

    /// Whether no breaker holds a queue back.
    fn needs_only_slot(&self, queue_key: QueueKey, buffer: &Buffer, now: Instant) -> bool {
        let permits = |scope, is_repeat| {
            let is_in_flight = |ticket| buffer.is_in_flight(ticket);
            self.circuits.get(scope).is_none_or(|it| it.permit(is_repeat, 0, is_in_flight, now).is_some())
        };
        !self.has_better_probe(queue_key, buffer)
            && permits(Scope::Destination, false)
            && permits(queue_key.scope, queue_key.is_repeat)
    }

    /// Whether a queue of repeats leaves the probe of an outage to a record that has not failed yet.
    fn has_better_probe(&self, queue_key: QueueKey, buffer: &Buffer) -> bool {
        let has_first_tries = || {
            buffer.held_size(self.dest, QueueKey { is_repeat: false, ..queue_key }).rows > 0
                || (!queue_key.scope.is_target() && buffer.has_ready(self.dest))
        };
        queue_key.is_repeat && self.circuits.is_blocking_all(queue_key.scope) && has_first_tries()
    }

    /// Which record of a queue may start now, if any.
    pub(super) fn permit(&self, queue_key: QueueKey, buffer: &Buffer, now: Instant) -> Option<Pick> {
        let dest = self.dest;
        let QueueKey { scope, is_repeat } = queue_key;
        let has_target = scope.is_target();
        if self.has_better_probe(queue_key, buffer) {
            return None;
        }

        let admits_repeat = |scope| {
            self.circuits
                .get(scope)
                .is_none_or(|it| it.concurrency.admits_repeat(buffer.in_flight_at(dest, scope)))
        };
        if is_repeat && !(admits_repeat(scope) && admits_repeat(Scope::Destination)) {
            return None;
        }

        let destination = self.circuits.whole();
        let in_flight = buffer.in_flight_to(dest);
        if let Some(slots) = &self.slots
            && has_target
            && !slots.admits_failing(in_flight, destination.concurrency.limit())
            && self.keeps_failing(queue_key)
        {
            return None;
        }

        let is_in_flight = |ticket| buffer.is_in_flight(ticket);
        let whole = destination.permit(is_repeat && !has_target, in_flight, is_in_flight, now)?;
        let mut own = Pick::Oldest;
        if has_target && let Some(target) = self.circuits.get(scope) {
            own = target.permit(is_repeat, buffer.in_flight_at(dest, scope), is_in_flight, now)?;
        }

        // A repeat is likely to be slow again, so it gets no slot beyond a limit. During an outage of the destination,
        // the repeat of a target may still serve as the probe.
        let may_probe = has_target && destination.breaker.is_some();
        let is_extra = own == Pick::Newest || (whole == Pick::Newest && !may_probe);
        if is_repeat && is_extra { None } else { Some(own.max(whole)) }
    }

    /// The record that takes the turn of `next`, if that is a repeat which may hang.
    pub(super) fn preferred_to_repeat(
        &self,
        next: MessageId,
        buffer: &Buffer,
        now: Instant,
    ) -> Option<MessageId> {
        let queue_key = buffer.waiting(next).filter(|it| it.queue_key.is_repeat && !it.is_suspect)?.queue_key;
        let compete = |scope| self.circuits.get(scope).is_some_and(|it| it.concurrency.repeats_compete());
        let take_turns = compete(queue_key.scope) || compete(Scope::Destination);
        let have_their_share = buffer.repeats_in_flight(self.dest) * 2 > buffer.in_flight_to(self.dest);
        if !take_turns && !have_their_share {
            return None;
        }

        let queues = |is_repeat: bool| {
            let of_kind = buffer.held(self.dest).filter(move |(other, _)| other.is_repeat == is_repeat);
            of_kind
                .filter(|(other, _)| self.yields(*other, buffer) == self.yields(queue_key, buffer))
                .filter(|(other, _)| self.permit(*other, buffer, now).is_some())
                .map(|(_, ids)| ids)
        };

        let may_start = |other: QueueKey| !other.is_repeat && self.permit(other, buffer, now).is_some();
        let ready = buffer.next_ready(self.dest, Pick::Oldest).filter(|(_, other)| may_start(*other));
        let first_tries = queues(false).filter_map(|ids| ids.front().copied()).chain(ready.map(|(id, _)| id));
        let first_try = first_tries.reduce(|first, second| buffer.earlier(first, second));
        if !take_turns || (have_their_share && first_try.is_some()) {
            return first_try;
        }

        // No further repeat gets ahead of a record that has not failed.
        let is_ahead = |id: &MessageId| first_try.is_none_or(|other| buffer.earlier(*id, other) == *id);
        let repeats = queues(true).flatten().copied().filter(is_ahead);

        let with_history = |id| Some((id, self.judge.history(id)?));
        self.repeats.choose(repeats.filter_map(with_history).chain([with_history(next)?]))
    }

    /// Applies a pause or a recovery that another relay of the group has seen. Returns whether there was one. `name` names
    /// the target.
    pub(super) fn learn_from_group(
        &mut self,
        scope: Scope,
        name: impl FnOnce() -> String,
        now: Instant,
    ) -> bool {
        self.circuits.adopt_pause(scope, name, now) || self.circuits.adopt_recovery(scope, now)
    }

    pub(super) fn next_start(&self, now: Instant) -> Start {
        Start { number: self.ledger.next_event(), at: now }
    }

    /// `share` is this relay's part of the destination's load.
    pub(super) fn started(&mut self, attempt: &Attempt, buffer: &Buffer, share: f64) {
        let is_failing = self.slots.is_some() && self.keeps_failing(attempt.queue_key);
        if let Some(slots) = &mut self.slots {
            slots.started(is_failing);
        }
        if attempt.queue_key.is_repeat {
            self.repeats.started();
        }
        self.circuits.started(attempt, buffer, self.shared_endpoint().is_some(), share);
    }

    pub(super) fn timeouts(&self, buffer: &Buffer) -> impl Iterator<Item = Instant> {
        let queues = buffer.held(self.dest).map(|(queue_key, _)| queue_key).chain([QueueKey::default()]);
        let of_queues = queues.filter_map(move |QueueKey { scope, is_repeat }| {
            self.circuits.get(scope)?.timeout(is_repeat, buffer.in_flight_at(self.dest, scope))
        });
        of_queues.chain(self.standby.timeout())
    }

    // Results

    /// Notes that rows of a scope were left to the next sweep.
    pub(super) fn swept(&mut self, scope: Scope, now: Instant) {
        self.circuits.swept(scope, now);
    }

    /// Forgets the failures of a message.
    pub(super) fn published(&mut self, record: &Record, now: Instant) {
        self.judge.published(record, now);
        self.batches.remove(record.id);
    }

    /// Records a request that succeeded. Returns whether rows that were left to the next sweep can now be delivered.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> bool {
        let scope = self.circuits.parent(attempt.queue_key.scope);
        self.judge.accepted([scope].into_iter().chain(self.shared_endpoint()), attempt.start.number, now);
        self.batches.accepted(scope, attempt);
        self.standby.reset_trials();
        self.circuits.accepted(attempt, now)
    }

    /// Records a failure and returns what it means for the record. `name` is that of the record's target.
    ///
    /// A batch is judged like its first record, but that costs no attempt. It is split, to find out whether one of its
    /// messages is at fault.
    pub(super) fn failed(
        &mut self,
        attempt: &mut Attempt,
        error: &PublishError,
        retry: &RetryPolicy,
        name: Option<String>,
        (now, random): (Instant, &mut fastrand::Rng),
    ) -> Verdict {
        let number = self.ledger.next_event();
        let scope = self.charge(Scope::of(name.as_deref()), attempt, error, now);
        attempt.queue_key.scope = self.failed_part(scope, &attempt.record, error, now);
        let request = FailedRequest { attempt, scope, error, number, now };

        let config = self.config();
        let policy =
            Policy { retry, grace_period: config.grace_period, is_adaptive: config.latency_limit.is_some() };
        let in_batch = self.split_batch(request);
        let Judgement { decision, message, rules_out_overload } =
            self.judge.failed(request, in_batch, &self.circuits, policy);

        if may_be_busy(error, policy) {
            self.circuits.shed_load(request);
        }
        if request.needs_evidence() && decision.impact == Impact::Key {
            self.circuits.explain_outage(request.part(), usize::from(message.blame == Blame::None), now);
        }
        if rules_out_overload {
            self.circuits.rule_out_overload(scope, now);
        }
        let name = error.key_target().map(str::to_owned).or(name).unwrap_or_default();
        self.circuits.failed(request, decision, name, random);

        request.verdict(decision, message.failures.saturating_add(1), retry, random)
    }

    /// Decides whether a failure is charged to its own scope, or to an endpoint that all targets share.
    fn charge(&mut self, scope: Scope, attempt: &Attempt, error: &PublishError, now: Instant) -> Scope {
        if self.slots.is_some() {
            self.circuits.count_failure(scope, error, now);
        }

        let Some(endpoint) = self.shared_endpoint() else { return scope };
        if concerns_endpoint(
            error,
            self.circuits.keeps_failing(scope) && !self.circuits.is_blocking_all(endpoint),
        ) {
            return endpoint;
        }

        // An ordinary error shows that the endpoint takes requests again.
        if error.class() == FailureClass::Failed {
            self.circuits.close(endpoint, attempt.start.number, now);
        }
        scope
    }

    /// What has failed within a scope. An error can name the address of a single key.
    fn failed_part(&mut self, scope: Scope, record: &Record, error: &PublishError, now: Instant) -> Scope {
        let names_key = error.key_target().is_some() && error.scope().is_some();
        let Some(part) = scope.of_key(record).filter(|_| names_key) else {
            return self.narrow(scope, record);
        };
        self.circuits.add_part(part, scope, now);
        part
    }

    /// Splits a batch that has failed. For a single record, returns the start of the failed batch that it explains.
    fn split_batch(&mut self, request: FailedRequest<'_>) -> Option<u64> {
        let FailedRequest { attempt, scope, error, now, .. } = request;
        if !request.is_batch() {
            return self.batches.explain(scope, &attempt.record);
        }

        let is_slow = now - attempt.start.at >= self.config().publish_timeout / 4;
        self.batches.split(scope, attempt, error, is_slow);
        None
    }

    pub(super) fn dead_lettered(&mut self, attempt: &Attempt, now: Instant) {
        self.batches.remove(attempt.record.id);
        if self.judge.dead_lettered(attempt.record.id) {
            self.circuits.explain_outage(attempt.queue_key.scope, 1, now);
        }
    }

    // The destination as a whole

    /// Allows every breaker to probe now, at an operator's request.
    pub(super) fn end_pauses(&mut self, now: Instant) {
        self.circuits.end_pauses_if(|_, _| true, now);
    }

    /// Applies new settings of the publisher, under which the earlier failures may not recur.
    pub(super) fn reconfigured(&mut self, now: Instant) {
        self.judge.forget_refusals();
        self.end_pauses(now);
    }

    /// Notes whether another relay reports that it can deliver.
    pub(super) fn set_able_peer(&mut self, exists: bool) {
        self.judge.set_able_peer(exists);
    }

    /// Expires old outages and updates the reach. Returns whether to probe the destination.
    pub(super) fn tick(&mut self, has_lanes: impl Fn() -> bool, now: Instant) -> bool {
        let was_standby = self.standby.is_active();
        self.circuits.end_lifted_pauses(now);
        if !was_standby {
            self.circuits.expire_outages(now);
        }

        let probes = self.standby.update(self.circuits.is_down(), has_lanes, now);
        if self.standby.is_active() && !was_standby {
            self.circuits.notify(Notice::Standby(self.dest));
        }
        probes
    }

    pub(super) fn probed(&mut self, succeeded: bool, now: Instant) {
        if self.standby.probed(succeeded, now) {
            self.circuits.notify(Notice::Rejoining(self.dest));
            self.circuits.forget_outages(now);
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
        self.judge.take_announcement(now)
    }

    pub(super) fn succeeded_at(&self) -> Option<Instant> {
        self.circuits.succeeded_at()
    }

    pub(super) fn report(&self, now: Instant) -> DestinationReport {
        // Without a connection, the relay fails whatever it sends.
        let refusals =
            if self.circuits.is_unreachable() { Refusals::default() } else { self.judge.refusals(now) };
        DestinationReport {
            reach: self.reach(),
            is_standby: self.standby.is_active(),
            refusals: Some(refusals),
            ..self.circuits.report(self.shared_endpoint(), now)
        }
    }

    pub(super) fn reach(&self) -> Reach {
        self.standby.reach()
    }
}
