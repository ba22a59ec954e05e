//! The health of one destination: what its failures mean, and how much it and each of its targets may be sent.
//!
//! A failure is charged to the smallest scope that explains it: the message, its target, or the destination. The
//! destination and each target have a [`Circuit`] with a concurrency limit and, during an outage, a breaker.
//!
//! The [`Judge`] decides about a failure, and [`Outages`] applies that decision to the [`Circuits`]. [`Admission`]
//! reads the circuits to decide what may start. The circuits belong to one relay, because the failures behind them may
//! be those of one outbox's messages. The evidence, and the pauses that a target asks for, are in the group's [`Ledger`].
//!
//! # Terms
//!
//! - A *target* is an address within a destination that can fail alone, such as a topic or an event type of a webhook.
//! - A *scope* is what a circuit applies to: the whole destination, one target, or one part.
//! - A *part* is the traffic of a single key to a target. It gets its own circuit if an error names that key's address.
//! - A *repeat* is a record whose publish has failed before. Its next failure says less about an outage than a first one.
//! - *Evidence* is the record of which attempts a scope accepted and which failed, in their order. It shows whether a
//!   message fails alone, or together with all others. A part uses the evidence of its target.
//! - A *queue* has the waiting records of one scope: either its repeats or its other records. A [`QueueKey`] names it.
//! - A *slot* is the capacity for one request in flight.
//! - A *group* is a set of relays that share publishers and limits.

mod admission;
mod batches;
mod blame;
mod breaker;
mod circuit;
mod circuits;
mod concurrency;
mod decision;
mod endpoint;
mod failure;
mod flood;
mod history;
mod outages;
mod refusals;
mod repeats;
mod shedding;
mod slots;
mod standby;
mod targets;

use std::sync::Arc;
use std::time::Instant;

use self::admission::Admission;
use self::batches::Batches;
use self::blame::{Judge, Judgement};
pub(super) use self::breaker::requested_delay;
use self::circuits::Circuits;
use self::concurrency::Bounds;
use self::decision::{Impact, Policy, may_be_busy};
use self::endpoint::concerns_endpoint;
use self::failure::FailedRequest;
pub(super) use self::failure::Verdict;
use self::flood::Flood;
use self::outages::Outages;
use self::repeats::RepeatOrder;
use self::slots::SharedSlots;
use self::standby::Standby;
use super::buffer::Buffer;
use super::protocol::{Attempt, Notice, QueueKey, Start};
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
    outages: Outages,
    judge: Judge,
    /// Set if the targets compete for the slots of one endpoint, or for the few that their publisher allows.
    slots: Option<SharedSlots>,
    flood: Flood,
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
            outages: Outages::new(dest, Circuits::new(bounds, now), ledger.clone(), now),
            judge: Judge::new(ledger.clone()),
            ledger,
            slots: (config.has_one_endpoint || config.has_own_limit).then(SharedSlots::default),
            flood: Flood::default(),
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
        self.outages.circuits()
    }

    pub(super) fn take_notices(&mut self) -> std::vec::Drain<'_, Notice> {
        self.outages.take_notices()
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
        if self.circuits().failing_targets() == 0 {
            return scope;
        }
        scope.of_key(record).filter(|part| self.circuits().is_failing(*part)).unwrap_or(scope)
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

    pub(super) fn admission(&self) -> Admission<'_> {
        Admission {
            dest: self.dest,
            shared_endpoint: self.shared_endpoint(),
            circuits: self.circuits(),
            judge: &self.judge,
            slots: self.slots.as_ref(),
            flood: &self.flood,
            repeats: &self.repeats,
        }
    }

    /// Reports the failing targets' use of request slots to the group, which limits their total across its relays.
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

        let failing =
            buffer.busy_targets(self.dest).filter(|(scope, _)| self.circuits().keeps_failing(*scope));
        let requests = failing.map(|(_, requests)| requests).sum();
        let waits = is_active && requests == 0 && self.admission().is_failing_target_next(buffer, now);

        let is_free = place.failing.update(requests, waits);
        self.slots.iter_mut().for_each(|slots| slots.set_failing_slot(is_free));
    }

    /// Applies a pause or a recovery that another relay of the group has seen. Returns whether there was one. `name` names
    /// the target.
    pub(super) fn learn_from_group(
        &mut self,
        scope: Scope,
        name: impl FnOnce() -> String,
        now: Instant,
    ) -> bool {
        self.outages.adopt_pause(scope, name, now) || self.outages.adopt_recovery(scope, now)
    }

    pub(super) fn next_start(&self, now: Instant) -> Start {
        Start { number: self.ledger.next_event(), at: now }
    }

    /// `share` is this relay's part of the destination's load.
    pub(super) fn started(&mut self, attempt: &Attempt, buffer: &Buffer, share: f64) {
        let is_failing = self.slots.is_some() && self.admission().keeps_failing(attempt.queue_key);
        if let Some(slots) = &mut self.slots {
            slots.started(is_failing);
        }
        if attempt.queue_key.is_repeat {
            self.repeats.started();
        } else {
            // A batch needs the buffer to fill, and only a sweep would find a scheduled record again.
            let may_flood = attempt.followers.is_empty() && !buffer.is_scheduled(attempt.record.id);
            self.flood.started(may_flood.then_some(attempt.queue_key.scope));
        }
        let has_one_endpoint = self.config().has_one_endpoint;
        self.outages.circuits_mut().started(attempt, buffer, has_one_endpoint, share);
    }

    pub(super) fn timeouts(&self, buffer: &Buffer) -> impl Iterator<Item = Instant> {
        let queues = buffer.held(self.dest).map(|(queue_key, _)| queue_key).chain([QueueKey::default()]);
        let of_queues = queues.filter_map(move |QueueKey { scope, is_repeat }| {
            self.circuits().get(scope)?.timeout(is_repeat, buffer.in_flight_at(self.dest, scope))
        });
        of_queues.chain(self.standby.timeout())
    }

    // Results

    /// Notes that rows of a scope were left to the next sweep.
    pub(super) fn swept(&mut self, scope: Scope, now: Instant) {
        self.outages.circuits_mut().swept(scope, now);
    }

    /// Forgets the failures of a message.
    pub(super) fn published(&mut self, record: &Record, now: Instant) {
        self.judge.published(record, now);
        self.batches.remove(record.id);
    }

    /// Records a request that succeeded. Returns whether rows that were left to the next sweep can now be delivered.
    pub(super) fn accepted(&mut self, attempt: &Attempt, now: Instant) -> bool {
        let scope = self.circuits().parent(attempt.queue_key.scope);
        self.judge.accepted([scope].into_iter().chain(self.shared_endpoint()), attempt.start.number, now);
        self.batches.accepted(scope, attempt);
        self.standby.reset_trials();
        self.outages.accepted(attempt, now)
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
            self.judge.failed(request, in_batch, self.outages.circuits(), policy);

        if may_be_busy(error, policy) {
            self.outages.circuits_mut().shed_load(request);
        }
        if request.needs_evidence() && decision.impact == Impact::Key {
            self.outages.explain_outage(request.part(), usize::from(message.blame == Blame::None), now);
        }
        if rules_out_overload {
            self.outages.circuits_mut().rule_out_overload(scope, now);
        }
        let name = error.key_target().map(str::to_owned).or(name).unwrap_or_default();
        self.outages.failed(request, decision, name, random);

        request.verdict(decision, message.failures.saturating_add(1), retry, random)
    }

    /// Decides whether a failure is charged to its own scope, or to an endpoint that all targets share.
    fn charge(&mut self, scope: Scope, attempt: &Attempt, error: &PublishError, now: Instant) -> Scope {
        if self.slots.is_some() {
            self.outages.circuits_mut().count_failure(scope, error, now);
        }

        let Some(endpoint) = self.shared_endpoint() else { return scope };
        if concerns_endpoint(
            error,
            self.circuits().keeps_failing(scope) && !self.circuits().is_blocking_all(endpoint),
        ) {
            return endpoint;
        }

        // An ordinary error shows that the endpoint takes requests again.
        if error.class() == FailureClass::Failed {
            self.outages.close(endpoint, attempt.start.number, now);
        }
        scope
    }

    /// What has failed within a scope. An error can name the address of a single key.
    fn failed_part(&mut self, scope: Scope, record: &Record, error: &PublishError, now: Instant) -> Scope {
        let names_key = error.key_target().is_some() && error.scope().is_some();
        let Some(part) = scope.of_key(record).filter(|_| names_key) else {
            return self.narrow(scope, record);
        };
        self.outages.circuits_mut().add_part(part, scope, now);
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
            self.outages.explain_outage(attempt.queue_key.scope, 1, now);
        }
    }

    // The destination as a whole

    /// Allows every breaker to probe now, at an operator's request.
    pub(super) fn end_pauses(&mut self, now: Instant) {
        self.outages.end_pauses_if(|_, _| true, now);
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

    /// Expires old outages and updates the standby state. Returns whether to probe the destination.
    pub(super) fn tick(&mut self, has_lanes: impl Fn() -> bool, now: Instant) -> bool {
        let was_standby = self.standby.is_active();
        self.outages.end_lifted_pauses(now);
        if !was_standby {
            self.outages.expire_outages(now);
        }

        let probes = self.standby.update(self.outages.is_down(), has_lanes, now);
        if self.standby.is_active() && !was_standby {
            self.outages.notify(Notice::Standby(self.dest));
        }
        probes
    }

    pub(super) fn probed(&mut self, succeeded: bool, now: Instant) {
        if self.standby.probed(succeeded, now) {
            self.outages.notify(Notice::Rejoining(self.dest));
            self.outages.forget_outages(now);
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
        self.judge.take_announcement(now)
    }

    pub(super) fn succeeded_at(&self) -> Option<Instant> {
        self.outages.succeeded_at()
    }

    pub(super) fn report(&self, now: Instant) -> DestinationReport {
        // Without a connection, the relay fails whatever it sends.
        let refusals =
            if self.circuits().is_unreachable() { Refusals::default() } else { self.judge.refusals(now) };
        DestinationReport {
            reach: self.reach(),
            is_standby: self.standby.is_active(),
            refusals: Some(refusals),
            ..self.outages.report(self.shared_endpoint(), now)
        }
    }

    pub(super) fn reach(&self) -> Reach {
        self.standby.reach()
    }
}
