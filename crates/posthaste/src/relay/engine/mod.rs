//! The relay's decisions, as a deterministic state machine without I/O, tasks or a clock.
//!
//! The driver passes in what happened with [`Engine::handle`] and performs the actions that [`Engine::step`] returns.
//! The same seed, inputs and times give the same actions, except that the engines of a group also share their limits.
//! docs/architecture.md explains why order holds.

mod backoff;
mod buffer;
mod dispatch;
mod drain;
mod fetch;
mod health;
mod idle;
pub(super) mod invariant;
mod linger;
#[cfg(test)]
mod notation;
mod ownership;
pub(super) mod protocol;
mod settle;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashSet;

use self::backoff::Backoff;
use self::buffer::Buffer;
use self::dispatch::Dispatcher;
use self::drain::Drain;
use self::fetch::{Fetcher, RowState, Scope, Verdict};
use self::health::Verdict as Failure;
use self::idle::IdleFlag;
use self::linger::Linger;
use self::ownership::Ownership;
use self::protocol::{Action, Attempt, AttemptResult, Goal, Input, Notice, QueueKey, Status, Ticket};
use self::settle::{Settler, Unsettled};
use super::config::Config;
use super::group::PATIENCE;
use super::routing::Routed;
use super::settings::DeadPolicy;
use crate::common::error::Error;
use crate::messages::record::{Lane, Record};
use crate::messages::validate::MAX_DELAY;
use crate::publishers::{FailureClass, PublishError, SERVER_MAX_IN_FLIGHT};
use crate::stores::fetch::{FetchRequest, Page};
use crate::stores::reports::{DestinationReport, RelayReport};
use crate::stores::requests::{Leases, Outcome, SettleReport, Settlement};

/// The error of a record that is dead-lettered without another attempt.
const OUT_OF_ATTEMPTS: &str =
    "no attempts left: a relay crashed while publishing this message, or the attempt limit was lowered";

/// The error of a suspect that is rescheduled without counting an attempt.
const INTERRUPTED: &str = "interrupted, because it was slow while the relay was recovering from a crash";

/// The average number of records and deferred keys that a debug build checks per step.
const CHECKED_PER_STEP: usize = 4;

#[derive(Debug)]
enum Lifecycle {
    Running,
    Draining(Box<Drain>),
    /// A single round that may admit this many more records.
    Round(usize),
    /// Finishes what is in flight, at most until this time.
    Stopping(Instant),
    Stopped,
}

pub(super) struct Engine {
    config: Arc<Config>,
    random: fastrand::Rng,
    lifecycle: Lifecycle,
    ownership: Ownership,
    fetcher: Fetcher,
    /// Whether the fetcher or a drain's probe has a fetch in flight.
    is_fetching: bool,
    fetch_backoff: Backoff,
    buffer: Buffer,
    dispatcher: Dispatcher,
    settler: Settler,
    idle: IdleFlag,
    actions: Vec<Action>,
    steps_until_check: usize,
}

impl Engine {
    pub(super) fn new(
        config: Arc<Config>,
        goal: Goal,
        max_settles: usize,
        mut random: fastrand::Rng,
        now: Instant,
    ) -> Self {
        let settings = &config.settings;
        Self {
            lifecycle: match goal {
                Goal::UntilStopped => Lifecycle::Running,
                Goal::Drain => Lifecycle::Draining(Box::default()),
                Goal::OneRound => Lifecycle::Round(settings.limits.page_rows.min(settings.window_rows)),
            },
            ownership: Ownership::default(),
            fetcher: Fetcher::new(config.clone(), now),
            is_fetching: false,
            fetch_backoff: Backoff::default(),
            buffer: Buffer::new(&config),
            dispatcher: Dispatcher::new(config.clone(), &mut random, now),
            settler: Settler::new(Linger::new(&config), settings.settle_batch, max_settles, now),
            idle: IdleFlag::new(now),
            actions: Vec::new(),
            steps_until_check: 0,
            random,
            config,
        }
    }

    pub(super) fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Lease(leases, deadline) if now < deadline => self.on_lease(&leases, deadline, now),
            Input::Paused(names) => self.on_paused(&names, now),
            Input::Fetched(result) => self.on_fetched(result, now),
            Input::Attempted(attempt, result) => self.on_attempted(attempt, result, now),
            Input::Settled(lane, Ok(report)) => self.on_settled(lane, &report, now),
            Input::Settled(lane, Err(error)) => self.on_settle_failed(lane, &error, now),
            Input::Probed(dest, succeeded) => self.dispatcher.health_mut(dest).probed(succeeded, now),
            Input::IdleSet(succeeded) => {
                self.idle.finished(succeeded, now);
                // Producers did not notify for what they enqueued before they saw the flag.
                if succeeded {
                    self.fetcher.poll_soon(now);
                }
            }
            Input::AblePeer(dest, exists) => self.dispatcher.health_mut(dest).set_able_peer(exists),
            Input::Reconfigured(dest) => self.dispatcher.health_mut(dest).reconfigured(now),
            Input::Notified => self.fetcher.notify(now),
            Input::Drain if matches!(self.lifecycle, Lifecycle::Running) => {
                self.lifecycle = Lifecycle::Draining(Box::default());
            }
            Input::Lease(..) | Input::Drain => {}
            Input::Stop => self.stop_gracefully(now),
            Input::Abort => self.stop(now),
        }
    }

    /// Starts everything that can start now, and appends the pending actions to `actions`.
    pub(super) fn step(&mut self, now: Instant, actions: &mut Vec<Action>) {
        self.expire_lease(now);
        self.update_health(now);

        // A share grows before it can count as congested, and shrinks before the next fetch can fill it.
        self.resize_shares(now);
        self.fetcher.reclaim(&mut self.buffer, &mut self.dispatcher, now);
        self.resize_shares(now);

        self.release_lanes();
        self.start_fetch(now);
        self.advance_lifecycle(now);
        if !self.is_stopped() {
            self.start_attempts(now);
            self.resize_shares(now);
            self.start_settle(now);
            if self.ownership.deadline().is_some()
                && let Some(is_idle) = self.idle.update(self.fetcher.activity(now), now)
            {
                self.actions.push(Action::SetIdle(is_idle));
            }
        }

        if self.config.settings.limits.checks_invariants() {
            self.check();
        }
        actions.append(&mut self.actions);
    }

    /// When to call `step` again if no input arrives. `now` is the time of the last step.
    pub(super) fn timeout(&self, now: Instant) -> Option<Instant> {
        let lifecycle = match &self.lifecycle {
            Lifecycle::Stopping(deadline) => Some(*deadline),
            Lifecycle::Draining(drain) => drain.timeout(),
            _ => None,
        };
        let own =
            [lifecycle, self.ownership.deadline(), self.settler.timeout(), self.fetch_backoff.retry_at()];
        let parts = self
            .fetcher
            .timeouts()
            .chain(self.buffer.timeouts())
            .chain(self.dispatcher.timeouts(&self.buffer, now));
        own.into_iter().flatten().chain(parts).filter(|at| *at > now).min()
    }

    pub(super) fn is_stopped(&self) -> bool {
        matches!(self.lifecycle, Lifecycle::Stopped)
    }

    pub(super) fn wants_notification(&self, now: Instant) -> bool {
        self.fetcher.awaits_poll(now)
    }

    pub(super) fn is_in_flight(&self, ticket: Ticket) -> bool {
        self.buffer.is_in_flight(ticket)
    }

    pub(super) fn status(&self) -> Status {
        let finished = self.settler.len() + self.fetcher.retired();
        Status {
            lease_until: self.ownership.deadline(),
            reads_fail: self.fetch_backoff.retry_at().is_some() && self.fetcher.has_lanes(),
            settles_fail: self.settler.is_failing(),
            awaits_pauses: self.dispatcher.awaits_pauses(),
            lanes_held: self.ownership.lanes().count(),
            lanes_total: self.ownership.total_lanes(),
            queued: self.buffer.len().saturating_sub(self.buffer.in_flight() + finished),
            unsettled: self.settler.len(),
            retries_known: self.fetcher.retries_known(),
            unrouted: self.fetcher.unrouted(),
            destinations: self
                .destinations()
                .map(|dest| self.dispatcher.status(dest, &self.buffer))
                .collect(),
        }
    }

    /// The state of the destinations, without the counts that the driver keeps.
    pub(super) fn health_report(&self, now: Instant) -> RelayReport {
        let destination = |dest: usize| DestinationReport {
            name: self.config.destinations[dest].name.clone(),
            ..self.dispatcher.health(dest).report(now)
        };
        RelayReport {
            destinations: self.destinations().map(destination).collect(),
            unsettled: self.settler.report(),
            ..RelayReport::default()
        }
    }

    fn destinations(&self) -> Range<usize> {
        0..self.config.destinations.len()
    }

    fn report(&mut self, notice: Notice) {
        self.actions.push(Action::Report(notice));
    }

    /// Checks the invariants. That visits every record, deferred key and circuit, so it skips steps in proportion to their number.
    fn check(&mut self) {
        if self.steps_until_check > 0 && !self.config.settings.limits.check_every_step {
            self.steps_until_check -= 1;
            return;
        }

        self.buffer.check();
        self.fetcher.check();
        self.destinations().for_each(|dest| self.dispatcher.health(dest).circuits().check());

        let circuits: usize =
            self.destinations().map(|dest| self.dispatcher.health(dest).circuits().len()).sum();
        self.steps_until_check =
            (self.buffer.len() + self.fetcher.deferred_keys() + circuits) / CHECKED_PER_STEP;
    }

    // Lifecycle

    fn stop(&mut self, deadline: Instant) {
        self.lifecycle = match self.lifecycle {
            Lifecycle::Stopping(earlier) => Lifecycle::Stopping(earlier.min(deadline)),
            _ => Lifecycle::Stopping(deadline),
        };
        self.reset_all_lanes();
    }

    /// Stops after the attempts in flight. They can be slow, so the other lanes go to the other relays meanwhile.
    fn stop_gracefully(&mut self, now: Instant) {
        if self.buffer.in_flight() > 0 {
            self.actions.push(Action::AnnounceStop);
        }
        self.stop(now + self.config.settings.drain_timeout);
    }

    fn advance_lifecycle(&mut self, now: Instant) {
        let timeout = self.config.settings.drain_timeout;
        let is_rejected = self.settler.rejected_since().is_some_and(|since| now >= since + timeout);
        let is_paused = |dest| self.dispatcher.is_paused(dest);
        let is_down = |dest, queue_key| self.dispatcher.health(dest).circuits().is_blocked(queue_key);
        match self.lifecycle {
            Lifecycle::Draining(_) | Lifecycle::Round(_) if is_rejected => self.stop(now),
            Lifecycle::Draining(_) if self.destinations().all(is_paused) => self.stop(now + timeout),
            Lifecycle::Round(0)
                if self.is_quiet(|dest, queue_key| is_paused(dest) || is_down(dest, queue_key)) =>
            {
                self.stop(now);
            }
            _ => {}
        }

        let Lifecycle::Stopping(deadline) = self.lifecycle else { return };
        let is_finished = self.buffer.in_flight() == 0 && self.settler.is_done();
        if is_finished || now >= deadline {
            self.lifecycle = Lifecycle::Stopped;
            let lanes: Vec<_> = self.ownership.lanes().collect();
            for lane in lanes {
                self.cancel_attempts(lane);
            }
        }
    }

    /// Whether nothing is in flight, unsettled or ready, apart from the queues of records to `ignore`.
    fn is_quiet(&self, ignore: impl Fn(usize, QueueKey) -> bool) -> bool {
        let is_idle = |dest| {
            (!self.buffer.has_ready(dest) || ignore(dest, QueueKey::default()))
                && self.buffer.held(dest).all(|(queue_key, _)| ignore(dest, queue_key))
        };
        self.buffer.in_flight() + self.settler.len() == 0 && self.destinations().all(is_idle)
    }

    fn update_health(&mut self, now: Instant) {
        let is_revised = self.fetcher.take_revised();
        for dest in self.destinations() {
            let health = self.dispatcher.health_mut(dest);
            if is_revised {
                health.end_pauses(now);
            }

            let reach = health.reach();
            // A relay that is stopping, or has no lease, does not go on standby.
            let is_stopping = matches!(self.lifecycle, Lifecycle::Stopping(_));
            let has_lanes =
                || is_stopping || self.ownership.serves(dest) || self.ownership.deadline().is_none();
            if health.tick(has_lanes, now) {
                self.actions.push(Action::Probe(dest));
            }
            self.actions.extend(health.take_notices().map(Action::Report));

            // The renewal reports the change to the other relays.
            if health.take_announcement(now) || health.reach() != reach {
                self.actions.push(Action::RenewLease);
            }
        }
    }

    fn on_paused(&mut self, names: &[String], now: Instant) {
        for dest in self.destinations() {
            let paused = names.contains(&self.config.destinations[dest].name);
            if self.dispatcher.set_paused(dest, paused) {
                self.report(Notice::PauseChanged { dest, paused });
                if !paused {
                    self.dispatcher.health_mut(dest).resumed(now);
                    // Buffered records may have been cancelled during the pause.
                    self.reset_all_lanes();
                }
                if let Lifecycle::Draining(drain) = &mut self.lifecycle {
                    **drain = Drain::default();
                }
            }
        }
    }

    // Lanes

    fn on_lease(&mut self, leases: &Leases, deadline: Instant, now: Instant) {
        let (lost, acquired) = self.ownership.renew(leases, deadline);
        self.lose_lanes(&lost);

        for lease in &acquired {
            self.reset_lane(lease.lane);
            self.forget_old_tokens(lease.lane);

            // The store would refuse these outcomes, and a batch must not name a record twice.
            let fenced = self.settler.discard(|record| {
                record.lane == lease.lane && !self.ownership.holds(record.lane, record.token)
            });
            for outcome in &fenced {
                self.report_stale(outcome);
            }

            if lease.from_expired {
                self.idle.refresh();
                let max_in_flight = self.config.settings.max_in_flight.unwrap_or(SERVER_MAX_IN_FLIGHT);
                let suspects = max_in_flight.saturating_mul(4);
                self.dispatcher.recovery().begin(lease.lane, suspects, &mut self.random, now);
            }
        }

        if !acquired.is_empty() {
            let from_expired = acquired.iter().filter(|lease| lease.from_expired).count();
            self.report(Notice::LanesAcquired { lanes: acquired.len(), from_expired });
            self.fetcher.poll_soon(now);
        }

        for (dest, share) in self.destinations().zip(&leases.shares) {
            self.dispatcher.set_lanes(dest, *share, leases.total);
            if *share > 0 {
                self.dispatcher.health_mut(dest).granted_share();
            }
        }
        for lane in self.ownership.rebalance(&leases.shares) {
            self.reset_lane(lane);
        }
    }

    fn reset_all_lanes(&mut self) {
        let lanes: Vec<_> = self.ownership.lanes().collect();
        for lane in lanes {
            self.reset_lane(lane);
        }
    }

    fn reset_lane(&mut self, lane: Lane) {
        let is_reading = !matches!(self.lifecycle, Lifecycle::Stopping(_));
        let tokens =
            self.destinations().map(|dest| self.ownership.active_token(lane, dest).filter(|_| is_reading));
        self.fetcher.reset_lane(lane, tokens.collect(), &mut self.buffer);
        // A lane is released only when its outcomes are persisted.
        self.settler.hurry();
    }

    /// Cancels the attempts of a lane. A batch is cancelled as a whole, and its records of other lanes start again.
    fn cancel_attempts(&mut self, lane: Lane) {
        let others = self.buffer.batched_with(lane);
        let cancelled = self.buffer.abandon(lane, |_, is_in_flight| is_in_flight);
        for &(ticket, dest) in cancelled.iter().chain(&others) {
            self.actions.push(Action::Cancel(ticket, dest));
        }

        for (ticket, _) in others {
            let ticket = self.buffer.renew_ticket(ticket.id);
            self.requeue(ticket);
        }
    }

    fn forget_old_tokens(&mut self, lane: Lane) {
        let cancelled = self.buffer.abandon(lane, |token, _| !self.ownership.holds(lane, token));
        debug_assert!(cancelled.is_empty(), "attempts are cancelled when their lane is lost");
    }

    fn lose_lanes(&mut self, lanes: &[Lane]) {
        for lane in lanes {
            self.reset_lane(*lane);
            self.cancel_attempts(*lane);
            self.forget_old_tokens(*lane);
        }
        if !lanes.is_empty() {
            self.report(Notice::LanesLost(lanes.len()));
        }
    }

    /// Stops publishing when the lease expires. Outcomes are still settled, because the tokens may be valid.
    fn expire_lease(&mut self, now: Instant) {
        let Some(lanes) = self.ownership.expire(now) else { return };
        for lane in lanes {
            self.reset_lane(lane);
            self.cancel_attempts(lane);
        }
        self.report(Notice::LeaseExpired);
    }

    fn release_lanes(&mut self) {
        // Waiting for outcomes that the database refuses would stop the whole lane. Its next owner publishes them again.
        let discarded =
            self.settler.discard_refused(|record| self.ownership.is_leaving(record.lane, record.token));
        for outcome in discarded {
            self.report_stale(&outcome);
            self.fetcher.retire(outcome.ticket, RowState::Unknown);
        }

        let released = self.ownership.release(|lane, token| self.buffer.uses_token(lane, token));
        if !released.is_empty() {
            self.report(Notice::LanesReleased(released.len()));
            self.actions.push(Action::Release(released));
        }
    }

    // Fetching

    /// Renews the shares of the group's buffer. They stay as they are during a fetch, which may fill them.
    fn resize_shares(&mut self, now: Instant) {
        for dest in self.destinations() {
            self.buffer.renew_share(dest, self.dispatcher.is_paused(dest), now);
            if !self.is_fetching {
                self.buffer.quota_mut(dest).resize();
            }
        }
    }

    fn start_fetch(&mut self, now: Instant) {
        if self.is_fetching || self.fetch_backoff.is_waiting(now) || self.ownership.deadline().is_none() {
            return;
        }

        let may_postpone = matches!(self.lifecycle, Lifecycle::Running);
        if let Some(request) = self.next_fetch(now) {
            self.is_fetching = true;
            self.actions.push(Action::Fetch(FetchRequest { may_postpone, ..request }));
        } else {
            self.dispatcher.recovery().stop_collecting();
        }
    }

    fn next_fetch(&mut self, now: Instant) -> Option<FetchRequest> {
        let scope =
            Scope { round_rows: None, may_poll: true, sample_rows: self.dispatcher.recovery().wanted() };
        let is_quiet = matches!(self.lifecycle, Lifecycle::Draining(_))
            && self.is_quiet(|dest, queue_key| is_left_by_drain(&self.dispatcher, dest, queue_key));

        match &mut self.lifecycle {
            Lifecycle::Running => self.fetcher.start(&self.buffer, &self.dispatcher, scope, now),
            Lifecycle::Round(0) | Lifecycle::Stopping(_) | Lifecycle::Stopped => None,
            Lifecycle::Round(rows) => {
                let scope = Scope { round_rows: Some(*rows), may_poll: false, ..scope };
                let request = self.fetcher.start(&self.buffer, &self.dispatcher, scope, now);
                if request.is_none() {
                    *rows = 0;
                }
                request
            }
            Lifecycle::Draining(drain) => {
                let lanes = self.ownership.total_lanes();
                if drain.probe().is_none() {
                    let may_probe = is_quiet && lanes > 0 && drain.is_due(self.fetcher.has_lanes(), now);
                    let scope = Scope { may_poll: !may_probe, ..scope };
                    let request = self.fetcher.start(&self.buffer, &self.dispatcher, scope, now);
                    if request.is_some() || !may_probe {
                        return request;
                    }
                    drain.begin(self.fetcher.probe(lanes, &self.buffer));
                }

                let free = (0..self.config.destinations.len())
                    .find_map(|dest| self.buffer.quota(dest).capacity())?;
                Some(drain.probe()?.request(free.rows, free.bytes))
            }
        }
    }

    fn on_fetched(&mut self, result: Option<Page>, now: Instant) {
        self.is_fetching = false;
        let Some(fetched) = result else {
            self.fetcher.failed();
            return self.fetch_backoff.failed(now, &mut self.random);
        };

        self.fetch_backoff = Backoff::default();
        if !self.fetcher.is_fetching() {
            return self.on_probed(fetched, now);
        }

        let lanes = self.ownership.total_lanes();
        let received = self.fetcher.receive(fetched, lanes, &mut self.buffer, &mut self.dispatcher, now);
        let Some(received) = received else { return };

        let recovery = self.dispatcher.recovery();
        if recovery.wanted().is_some() {
            self.buffer.mark_suspects(recovery.order(), |lane| recovery.collect(lane));
        }

        let running = self.destinations().filter(|dest| !self.dispatcher.is_paused(*dest));
        match &mut self.lifecycle {
            Lifecycle::Round(rows) => {
                *rows = rows.saturating_sub(running.map(|dest| received.admitted[dest]).sum());
            }
            Lifecycle::Draining(drain) => drain.fetched(),
            _ => {}
        }

        let records = received.admitted.iter().sum();
        if records > 0 {
            self.report(Notice::Admitted { records, took: received.took });
        }
        if received.is_saturated {
            self.report(Notice::Saturated);
        }
    }

    fn on_probed(&mut self, fetched: Page, now: Instant) {
        let Lifecycle::Draining(drain) = &mut self.lifecycle else { return };
        let is_served = |record: &Record| {
            let Routed::To(dest) = self.config.routing.of(record) else { return false };
            let queue_key = self.dispatcher.queue_key(dest, record);
            !is_left_by_drain(&self.dispatcher, dest, queue_key)
        };

        match drain.receive(fetched, is_served, now) {
            Some(Verdict::Drained) => self.stop(now + self.config.settings.drain_timeout),
            Some(Verdict::Deliverable(lane)) => self.fetcher.expedite(lane, now),
            None => {}
        }
    }

    // Publishing

    fn start_attempts(&mut self, now: Instant) {
        self.dispatcher.tick(&mut self.buffer, now);
        let may_linger = matches!(self.lifecycle, Lifecycle::Running);
        while let Some(attempt) = self.dispatcher.start(&mut self.buffer, may_linger, now) {
            debug_assert!(attempt.members().all(|member| {
                let token = self.ownership.active_token(member.record.lane, member.dest);
                token == Some(member.token)
            }));

            let attempts = attempt.record.attempts;
            if self.config.retry_policy(attempt.dest, &attempt.record).is_exhausted(attempts) {
                self.dead_letter(attempt, PublishError::failed(OUT_OF_ATTEMPTS), attempts, now);
            } else {
                self.actions.push(Action::Publish(attempt));
            }
        }
        self.dispatcher.end_turns(&self.buffer, now);
    }

    fn on_attempted(&mut self, attempt: Attempt, result: AttemptResult, now: Instant) {
        let ticket = attempt.ticket;
        if !self.buffer.is_in_flight(ticket) {
            return;
        }

        match result {
            AttemptResult::Published => {
                self.on_accepted(&attempt, now);
                attempt.members().for_each(|member| self.on_published(member, now));
            }
            AttemptResult::Each(results) => self.on_results(attempt, results, now),
            AttemptResult::Failed(error) => self.on_failure(attempt, error, now),
            AttemptResult::NotStarted => attempt.members().for_each(|member| self.requeue(member.ticket)),
            AttemptResult::Gone => {
                self.reset_all_lanes();
                attempt.members().for_each(|member| self.requeue(member.ticket));
            }
            AttemptResult::Interrupted => {
                let attempts = attempt.record.attempts;
                self.retry(attempt, PublishError::failed(INTERRUPTED), attempts, (PATIENCE, true), now);
            }
            AttemptResult::Refused => {
                self.dispatcher.recovery().resolved(ticket, now);
                self.buffer.finish(ticket.id);
                self.fetcher.retire(ticket, RowState::Unknown);
                self.actions.push(Action::RenewLease);
            }
        }
    }

    fn on_accepted(&mut self, request: &Attempt, now: Instant) {
        if self.dispatcher.accepted(request, now) {
            self.fetcher.hurry_sweep(now);
        }
    }

    fn on_published(&mut self, attempt: &Attempt, now: Instant) {
        self.dispatcher.health_mut(attempt.dest).published(&attempt.record);
        self.settle(attempt, Outcome::Processed, false, now);

        // An operator may have amended a record that had failed. Only its settle tells, so its key waits for that.
        if attempt.record.retried_for().is_none() {
            self.buffer.resume_key(attempt.ticket.id);
        }
    }

    /// Handles a batch whose records have their own results. A key's results count up to its first failure.
    fn on_results(&mut self, batch: Attempt, results: Vec<Result<(), PublishError>>, now: Instant) {
        if results.iter().any(Result::is_ok) {
            self.on_accepted(&batch, now);
        }

        let mut results = results.into_iter();
        let mut stopped = HashSet::new();
        let mut failures = Vec::new();
        for attempt in batch.into_members() {
            let key = attempt.record.key();
            let is_stopped = key.is_some_and(|key| stopped.contains(key));
            match results.next().filter(|_| !is_stopped) {
                Some(Ok(())) => self.on_published(&attempt, now),
                Some(Err(error)) => {
                    stopped.extend(key.cloned());
                    failures.push((attempt, error));
                }
                None => self.requeue(attempt.ticket),
            }
        }

        for (attempt, error) in failures {
            self.on_failure(attempt, error, now);
        }
    }

    fn on_failure(&mut self, attempt: Attempt, error: PublishError, now: Instant) {
        let dest = attempt.dest;
        // The publisher may know the target better by now, for example its partition.
        let target = self.config.destinations[dest].targets.of(&attempt.record);
        let policy = *self.config.retry_policy(dest, &attempt.record);
        let health = self.dispatcher.health_mut(dest);
        let verdict = health.failed(&attempt, &error, &policy, target.as_deref(), (now, &mut self.random));
        if !attempt.followers.is_empty() {
            return self.on_batch_failure(attempt, &error, verdict, now);
        }

        let Failure::Store { cost, after, is_awaited } = verdict else {
            return self.release(&attempt, error.class(), now);
        };
        let attempts = attempt.record.attempts.saturating_add(cost);
        if error.class() == FailureClass::Rejected || policy.is_exhausted(attempts) {
            return self.dead_letter(attempt, error, attempts, now);
        }
        self.retry(attempt, error, attempts, (after, is_awaited), now);
    }

    /// Returns the records of a batch to their queues. If they are to wait, the first of each key is rescheduled.
    fn on_batch_failure(&mut self, batch: Attempt, error: &PublishError, verdict: Failure, now: Instant) {
        let class = error.class();
        let reason = error.reason();
        let dest = batch.dest;
        let records = batch.members().count();
        self.report(Notice::BatchFailed { dest, records, reason: reason.to_owned() });

        let mut keys = HashSet::new();
        for attempt in batch.into_members() {
            let is_first = attempt.record.key().is_none_or(|key| keys.insert(key.clone()));
            match verdict {
                Failure::Store { after, is_awaited, .. } if is_first => {
                    let error = PublishError::new(class, reason.to_owned());
                    let attempts = attempt.record.attempts;
                    self.retry(attempt, error, attempts, (after, is_awaited), now);
                }
                _ => self.release(&attempt, class, now),
            }
        }
    }

    fn retry(
        &mut self,
        attempt: Attempt,
        error: PublishError,
        attempts: u32,
        (after, is_awaited): (Duration, bool),
        now: Instant,
    ) {
        let after = after.min(MAX_DELAY);
        let outcome = Outcome::Retry { after, attempts, error: error.reason().to_owned() };
        self.settle(&attempt, outcome, is_awaited, now);
        self.report(Notice::Retried { attempt, error, after, attempts });
    }

    /// Ends an attempt that does not count.
    fn release(&mut self, attempt: &Attempt, class: FailureClass, now: Instant) {
        self.report(Notice::Released { id: attempt.ticket.id, dest: attempt.dest, class });
        if attempt.suspect {
            // An outage costs no attempt, so the one that was persisted in advance is reverted first.
            self.settle(attempt, Outcome::Released { attempts: attempt.record.attempts }, false, now);
        } else {
            self.requeue(attempt.ticket);
        }
    }

    fn dead_letter(&mut self, attempt: Attempt, error: PublishError, attempts: u32, now: Instant) {
        self.dispatcher.health_mut(attempt.dest).dead_lettered(&attempt, now);

        let park = self.config.settings.on_dead == DeadPolicy::Park;
        let outcome = Outcome::Dead { attempts, error: error.reason().to_owned(), park };
        self.settle(&attempt, outcome, false, now);
        self.report(Notice::DeadLettered { attempt, error, attempts });
    }

    /// Returns an undelivered record to its queue, or to the table if its lane was reset.
    fn requeue(&mut self, ticket: Ticket) {
        match self.buffer.get(ticket) {
            Some(record) if record.outdated => {
                self.buffer.finish(ticket.id);
                self.fetcher.retire(ticket, RowState::Unknown);
            }
            Some(_) => self.buffer.requeue(ticket.id, |dest, record| self.dispatcher.queue_key(dest, record)),
            None => {}
        }
    }

    // Settling

    fn settle(&mut self, attempt: &Attempt, outcome: Outcome, is_awaited: bool, now: Instant) {
        self.buffer.finish(attempt.ticket.id);
        if !matches!(outcome, Outcome::Released { .. }) {
            self.buffer.drop_payload(attempt.ticket.id);
        }

        // An outcome is urgent if its key, or the release of its lane, must wait until it is persisted.
        let is_urgent = outcome != Outcome::Processed
            || self.fetcher.are_keys_hopping(now)
            || self.buffer.get(attempt.ticket).is_some_and(|record| record.scheduled || record.outdated);

        let unsettled = Unsettled {
            ticket: attempt.ticket,
            dest: attempt.dest,
            key: attempt.record.key().cloned(),
            settlement: Settlement { record: attempt.record_ref(), outcome },
            is_awaited,
        };
        self.settler.push(unsettled, now);
        if is_urgent {
            self.settler.hurry();
        }
    }

    fn start_settle(&mut self, now: Instant) {
        if self.destinations().any(|dest| self.buffer.quota(dest).awaits_settle()) {
            self.settler.hurry();
        }

        let is_quiet =
            self.buffer.in_flight() == 0 && self.destinations().all(|dest| !self.buffer.has_ready(dest));
        let is_running = matches!(self.lifecycle, Lifecycle::Running);
        let is_stopping = matches!(self.lifecycle, Lifecycle::Stopping(_));
        let is_urgent = !is_running || self.settler.is_urgent();
        let flush = (is_quiet && is_urgent) || is_stopping || self.dispatcher.recovery().is_isolating();

        while let Some(batch) = self.settler.next_batch(flush, now) {
            self.actions.push(Action::Settle(batch));
        }
    }

    fn on_settled(&mut self, first_lane: Lane, report: &SettleReport, now: Instant) {
        for (lane, token) in &report.stale_tokens {
            if self.ownership.revoke(*lane, *token) {
                self.lose_lanes(&[*lane]);
                self.actions.push(Action::RenewLease);
            }
        }

        for settled in self.settler.succeeded(first_lane) {
            let ticket = settled.ticket;
            let record = settled.settlement.record;
            self.dispatcher.recovery().resolved(ticket, now);
            if report.stale_tokens.contains(&(record.lane, record.token)) {
                self.report_stale(&settled);
            }
            if let Lifecycle::Draining(drain) = &mut self.lifecycle {
                drain.attempted(ticket.id);
            }

            match settled.settlement.outcome {
                Outcome::Processed => self.fetcher.retire(ticket, RowState::Processed),
                Outcome::Released { .. } => self.requeue(ticket),
                Outcome::Retry { after, .. } => {
                    if let Lifecycle::Draining(drain) = &mut self.lifecycle
                        && settled.is_awaited
                    {
                        drain.await_retry(ticket.id, now + after);
                    }
                    self.fetcher.expect_retry(now + after);
                    self.fetcher.retire(ticket, RowState::Blocking);
                }
                Outcome::Dead { park: true, .. } => self.fetcher.retire(ticket, RowState::Blocking),
                Outcome::Dead { park: false, .. } => self.fetcher.retire(ticket, RowState::Dead),
            }
        }
        self.set_refused_aside();
    }

    fn on_settle_failed(&mut self, first_lane: Lane, error: &Error, now: Instant) {
        if let Some(ticket) = self.settler.failed(first_lane, error, now, &mut self.random) {
            self.fetcher.stop_key(ticket, &mut self.buffer);
            self.dispatcher.recovery().resolved(ticket, now);
            self.report(Notice::Refused { id: ticket.id, reason: error.to_string() });
        }
        self.set_refused_aside();
    }

    /// Frees the quota of refused outcomes. If the database refuses every row, they keep it, so that publishing stops.
    fn set_refused_aside(&mut self) {
        if self.settler.may_continue() {
            self.settler.refused().for_each(|ticket| self.buffer.set_aside(ticket));
        }
    }

    fn report_stale(&mut self, outcome: &Unsettled) {
        if outcome.settlement.outcome == Outcome::Processed {
            self.report(Notice::Stale(outcome.dest));
        }
    }
}

/// Whether a drain may end while a queue has records. It waits for an outage, but not for a pause or for failed attempts.
fn is_left_by_drain(dispatcher: &Dispatcher, dest: usize, queue_key: QueueKey) -> bool {
    dispatcher.is_paused(dest) || dispatcher.health(dest).circuits().is_refused(queue_key)
}
