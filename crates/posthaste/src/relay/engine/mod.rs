//! The relay's decisions, as a deterministic state machine without I/O, tasks or a clock.
//!
//! The driver passes in what happened with [`Engine::handle`] and performs the actions that [`Engine::step`] returns.
//! The same seed, inputs and times give the same actions. docs/architecture.md explains why order holds.

mod backoff;
mod buffer;
mod dispatch;
mod drain;
mod fetch;
mod idle;
mod ownership;
pub(super) mod protocol;
mod settle;

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use self::backoff::Backoff;
use self::buffer::Buffer;
use self::dispatch::Dispatcher;
use self::drain::Drain;
use self::fetch::{Fetcher, RowState, Scope, Verdict};
use self::idle::IdleFlag;
use self::ownership::Ownership;
use self::protocol::{Action, Attempt, AttemptResult, Goal, Input, Notice, Status, Ticket};
use self::settle::{Settler, Unsettled};
use super::config::Config;
use super::route::Routed;
use super::settings::DeadPolicy;
use crate::fetch::{FetchRequest, Fetched};
use crate::publisher::{FailureClass, PublishError};
use crate::record::{Lane, Record};
use crate::store::{Leases, Outcome, SettleReport, Settlement};
use crate::validate::MAX_DELAY;

/// The error of a record that is dead-lettered without another attempt.
const OUT_OF_ATTEMPTS: &str =
    "no attempts left: a relay crashed while publishing this message, or the attempt limit was lowered";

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
}

impl Engine {
    pub(super) fn new(config: Arc<Config>, goal: Goal, random: fastrand::Rng, now: Instant) -> Self {
        let settings = &config.settings;
        Self {
            random,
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
            dispatcher: Dispatcher::new(&config),
            settler: Settler::new(settings, now),
            idle: IdleFlag::new(now),
            actions: Vec::new(),
            config,
        }
    }

    pub(super) fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Lease(leases, deadline) if now < deadline => self.on_lease(&leases, deadline, now),
            Input::Lease(..) => {}
            Input::Paused(names) => self.on_paused(&names),
            Input::Fetched(result) => self.on_fetched(result, now),
            Input::Attempted(attempt, result) => self.on_attempted(attempt, result, now),
            Input::Settled(Ok(report)) => self.on_settled(&report, now),
            Input::Settled(Err(kind)) => self.settler.failed(kind, now, &mut self.random),
            Input::IdleSet(succeeded) => {
                self.idle.finished(succeeded, now);
                // Producers did not notify for what they enqueued before they saw the flag.
                if succeeded {
                    self.fetcher.notify(now);
                }
            }
            Input::Notified => self.fetcher.notify(now),
            Input::Stop => self.stop(now + self.config.settings.drain_timeout),
            Input::Abort => self.stop(now),
        }
    }

    /// Starts everything that can start now, and appends the pending actions to `actions`.
    pub(super) fn step(&mut self, now: Instant, actions: &mut Vec<Action>) {
        self.expire_lease(now);
        self.fetcher.reclaim(&mut self.buffer, now);
        self.release_lanes();
        self.start_fetch(now);
        self.advance_lifecycle(now);
        if !self.is_stopped() {
            self.start_attempts(now);
            self.start_settle(now);
            if self.ownership.deadline().is_some() {
                self.actions.extend(self.idle.update(self.fetcher.is_idle(), now).map(Action::SetIdle));
            }
        }
        if self.config.settings.limits.check_invariants {
            self.buffer.check();
            self.fetcher.check();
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
        let parts =
            self.fetcher.timeouts().chain(self.buffer.timeouts()).chain(self.dispatcher.timeouts(now));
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
            lanes_held: self.ownership.lanes().count(),
            lanes_total: self.ownership.total_lanes(),
            queued: self.buffer.len().saturating_sub(self.buffer.in_flight() + finished),
            unsettled: self.settler.len(),
            retries_known: self.fetcher.retries_known(),
            unrouted: self.fetcher.unrouted(),
            destinations: self.destinations().map(|to| self.dispatcher.status(to, &self.buffer)).collect(),
        }
    }

    fn destinations(&self) -> Range<usize> {
        0..self.config.destinations.len()
    }

    fn report(&mut self, notice: Notice) {
        self.actions.push(Action::Report(notice));
    }

    // Lifecycle

    fn stop(&mut self, deadline: Instant) {
        self.lifecycle = match self.lifecycle {
            Lifecycle::Stopping(earlier) => Lifecycle::Stopping(earlier.min(deadline)),
            _ => Lifecycle::Stopping(deadline),
        };
        self.reset_all_lanes();
    }

    fn advance_lifecycle(&mut self, now: Instant) {
        let timeout = self.config.settings.drain_timeout;
        let is_rejected = self.settler.rejected_since().is_some_and(|since| now >= since + timeout);
        let is_paused = |to| self.dispatcher.is_paused(to);
        match self.lifecycle {
            Lifecycle::Draining(_) | Lifecycle::Round(_) if is_rejected => self.stop(now),
            Lifecycle::Draining(_) if self.destinations().all(is_paused) => self.stop(now + timeout),
            Lifecycle::Round(0) if self.is_quiet(|to| is_paused(to) || self.dispatcher.is_down(to)) => {
                self.stop(now);
            }
            _ => {}
        }
        if matches!(self.lifecycle, Lifecycle::Stopping(deadline) if now >= deadline || self.is_quiet(|_| true))
        {
            self.lifecycle = Lifecycle::Stopped;
            self.ownership
                .lanes()
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|lane| self.cancel_attempts(lane));
        }
    }

    /// Whether nothing is in flight, unsettled or ready, apart from records for the destinations to `ignore`.
    fn is_quiet(&self, ignore: impl Fn(usize) -> bool) -> bool {
        self.buffer.in_flight() + self.settler.len() == 0
            && self.destinations().all(|to| ignore(to) || !self.buffer.has_ready(to))
    }

    fn on_paused(&mut self, names: &[String]) {
        for to in self.destinations() {
            let paused = names.contains(&self.config.destinations[to].name);
            if self.dispatcher.set_paused(to, paused) {
                self.report(Notice::PauseChanged { to, paused });
                if !paused {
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
            fenced.iter().for_each(|outcome| self.report_stale(outcome));
            if lease.from_expired {
                self.dispatcher.recovery().begin(
                    lease.lane,
                    self.config.settings.max_in_flight.saturating_mul(4),
                    now,
                );
            }
        }
        if !acquired.is_empty() {
            let from_expired = acquired.iter().filter(|lease| lease.from_expired).count();
            self.report(Notice::LanesAcquired { lanes: acquired.len(), from_expired });
            self.fetcher.notify(now);
        }
        self.ownership.rebalance(&leases.shares).into_iter().for_each(|lane| self.reset_lane(lane));
    }

    fn reset_all_lanes(&mut self) {
        self.ownership.lanes().collect::<Vec<_>>().into_iter().for_each(|lane| self.reset_lane(lane));
    }

    fn reset_lane(&mut self, lane: Lane) {
        let is_reading = !matches!(self.lifecycle, Lifecycle::Stopping(_));
        let tokens =
            self.destinations().map(|to| self.ownership.active_token(lane, to).filter(|_| is_reading));
        self.fetcher.reset_lane(lane, tokens.collect(), &mut self.buffer);
    }

    fn cancel_attempts(&mut self, lane: Lane) {
        let cancelled = self.buffer.abandon(lane, |_, is_in_flight| is_in_flight);
        self.actions.extend(cancelled.into_iter().map(|(ticket, to)| Action::Cancel(ticket, to)));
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
        let released = self.ownership.release(|lane, token| self.buffer.uses_token(lane, token));
        if !released.is_empty() {
            self.report(Notice::LanesReleased(released.len()));
            self.actions.push(Action::Release(released));
        }
    }

    // Fetching

    fn start_fetch(&mut self, now: Instant) {
        if self.is_fetching || self.fetch_backoff.is_waiting(now) || self.ownership.deadline().is_none() {
            return;
        }
        let request = self.next_fetch(now);
        self.is_fetching = request.is_some();
        self.actions.extend(request.map(Action::Fetch));
        if !self.is_fetching {
            self.dispatcher.recovery().stop_collecting();
        }
    }

    fn next_fetch(&mut self, now: Instant) -> Option<FetchRequest> {
        let scope =
            Scope { round_rows: None, may_poll: true, sample_rows: self.dispatcher.recovery().wanted() };
        let is_quiet = self.is_quiet(|to| self.dispatcher.is_paused(to));
        match &mut self.lifecycle {
            Lifecycle::Running => self.fetcher.start(&self.buffer, scope, now),
            Lifecycle::Round(0) | Lifecycle::Stopping(_) | Lifecycle::Stopped => None,
            Lifecycle::Round(rows) => {
                let request = self.fetcher.start(
                    &self.buffer,
                    Scope { round_rows: Some(*rows), may_poll: false, ..scope },
                    now,
                );
                if request.is_none() {
                    *rows = 0;
                }
                request
            }
            Lifecycle::Draining(drain) => {
                let lanes = self.ownership.total_lanes();
                if drain.probe().is_none() {
                    let may_probe = is_quiet && lanes > 0 && drain.is_due(self.fetcher.has_lanes(), now);
                    let request =
                        self.fetcher.start(&self.buffer, Scope { may_poll: !may_probe, ..scope }, now);
                    if request.is_some() || !may_probe {
                        return request;
                    }
                    drain.begin(self.fetcher.probe(lanes, &self.buffer));
                }
                let room =
                    (0..self.config.destinations.len()).find_map(|to| self.buffer.quota(to).capacity())?;
                Some(drain.probe()?.request(room.rows, room.bytes))
            }
        }
    }

    fn on_fetched(&mut self, result: Option<Fetched>, now: Instant) {
        self.is_fetching = false;
        let Some(fetched) = result else {
            self.fetcher.failed();
            return self.fetch_backoff.failed(now, &mut self.random);
        };
        self.fetch_backoff = Backoff::default();
        if !self.fetcher.is_fetching() {
            return self.on_probed(fetched, now);
        }
        let Some(received) = self.fetcher.receive(fetched, &mut self.buffer, now) else { return };
        let recovery = self.dispatcher.recovery();
        if recovery.wanted().is_some() {
            self.buffer.mark_suspects(|lane| recovery.collect(lane));
        }
        let running = self.destinations().filter(|to| !self.dispatcher.is_paused(*to));
        match &mut self.lifecycle {
            Lifecycle::Round(rows) => {
                *rows = rows.saturating_sub(running.map(|to| received.admitted[to]).sum());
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

    fn on_probed(&mut self, fetched: Fetched, now: Instant) {
        let Lifecycle::Draining(drain) = &mut self.lifecycle else { return };
        let is_served = |record: &Record| matches!(self.config.routing.of(record), Routed::To(to) if !self.dispatcher.is_paused(to));
        match drain.receive(fetched, is_served, now) {
            Some(Verdict::Drained) => self.stop(now + self.config.settings.drain_timeout),
            Some(Verdict::Deliverable(lane)) => self.fetcher.expedite(lane, now),
            None => {}
        }
    }

    // Publishing

    fn start_attempts(&mut self, now: Instant) {
        self.dispatcher.tick(&mut self.buffer, now);
        while let Some(attempt) = self.dispatcher.start(&mut self.buffer, now) {
            debug_assert_eq!(
                self.ownership.active_token(attempt.record.lane, attempt.to),
                Some(attempt.token)
            );
            let attempts = attempt.record.attempts;
            if self.config.retry_policy(attempt.to, &attempt.record).is_exhausted(attempts) {
                self.dead_letter(attempt, PublishError::failed(OUT_OF_ATTEMPTS), attempts, now);
            } else {
                self.actions.push(Action::Publish(attempt));
            }
        }
    }

    fn on_attempted(&mut self, attempt: Attempt, result: AttemptResult, now: Instant) {
        let ticket = attempt.ticket;
        if !self.buffer.is_in_flight(ticket) {
            return;
        }
        match result {
            AttemptResult::Published => {
                self.destination_answered(attempt.to, Some(now));
                self.settle(&attempt, Outcome::Processed, now);
                self.buffer.resume_key(ticket.id);
            }
            AttemptResult::Failed(error) => match error.class() {
                FailureClass::Unavailable | FailureClass::Throttled { .. } => {
                    self.on_outage(&attempt, error, now);
                }
                FailureClass::Failed | FailureClass::Rejected => self.on_failure(attempt, error, now),
            },
            AttemptResult::NotStarted => self.requeue(ticket),
            AttemptResult::Refused => {
                self.dispatcher.recovery().resolved(ticket);
                self.buffer.finish(ticket.id);
                self.fetcher.retire(ticket, RowState::Unknown);
                self.actions.push(Action::RenewLease);
            }
        }
    }

    fn destination_answered(&mut self, to: usize, accepted_at: Option<Instant>) {
        if self.dispatcher.answered(to, accepted_at) {
            self.report(Notice::CircuitClosed(to));
        }
    }

    fn on_outage(&mut self, attempt: &Attempt, error: PublishError, now: Instant) {
        if let Some(pause) = self.dispatcher.unavailable(attempt.to, error.class(), now, &mut self.random) {
            self.report(Notice::CircuitOpened { to: attempt.to, pause, error });
        }
        if attempt.suspect {
            // An outage costs no attempt, so the one that was persisted is taken back first.
            self.settle(attempt, Outcome::Released { attempts: attempt.record.attempts }, now);
        } else {
            self.requeue(attempt.ticket);
        }
    }

    fn on_failure(&mut self, attempt: Attempt, error: PublishError, now: Instant) {
        self.destination_answered(attempt.to, None);
        let policy = *self.config.retry_policy(attempt.to, &attempt.record);
        let uncounted = error.uncounted_retry(&policy);
        let attempts = if uncounted.is_some() { attempt.record.attempts } else { attempt.record.attempt() };
        if error.class() == FailureClass::Rejected || policy.is_exhausted(attempts) {
            return self.dead_letter(attempt, error, attempts, now);
        }
        let after = uncounted.unwrap_or_else(|| policy.delay(attempts, &mut self.random)).min(MAX_DELAY);
        self.settle(&attempt, Outcome::Retry { after, attempts, error: error.reason().to_owned() }, now);
        self.report(Notice::Retried { attempt, error, after, attempts });
    }

    fn dead_letter(&mut self, attempt: Attempt, error: PublishError, attempts: u32, now: Instant) {
        let park = self.config.settings.on_dead == DeadPolicy::Park;
        self.settle(&attempt, Outcome::Dead { attempts, error: error.reason().to_owned(), park }, now);
        self.report(Notice::DeadLettered { attempt, error, attempts });
    }

    /// Returns an undelivered record to its queue, or to the table if its lane was reset.
    fn requeue(&mut self, ticket: Ticket) {
        match self.buffer.get(ticket) {
            Some(record) if record.outdated => {
                self.buffer.finish(ticket.id);
                self.fetcher.retire(ticket, RowState::Unknown);
            }
            Some(_) => self.buffer.requeue(ticket.id),
            None => {}
        }
    }

    // Settling

    fn settle(&mut self, attempt: &Attempt, outcome: Outcome, now: Instant) {
        self.buffer.finish(attempt.ticket.id);
        if !matches!(outcome, Outcome::Released { .. }) {
            self.buffer.drop_payload(attempt.ticket.id);
        }
        let settlement = Settlement { record: attempt.record_ref(), outcome };
        self.settler.push(Unsettled { ticket: attempt.ticket, to: attempt.to, settlement }, now);
    }

    fn start_settle(&mut self, now: Instant) {
        let flush = self.buffer.in_flight() == 0 && self.destinations().all(|to| !self.buffer.has_ready(to))
            || matches!(self.lifecycle, Lifecycle::Stopping(_))
            || self.dispatcher.recovery().is_isolating(now);
        self.actions.extend(self.settler.next_batch(flush, now).map(Action::Settle));
    }

    fn on_settled(&mut self, report: &SettleReport, now: Instant) {
        for (lane, token) in &report.stale_tokens {
            if self.ownership.revoke(*lane, *token) {
                self.lose_lanes(&[*lane]);
                self.actions.push(Action::RenewLease);
            }
        }
        for settled in self.settler.succeeded(now) {
            let (ticket, record) = (settled.ticket, settled.settlement.record);
            self.dispatcher.recovery().resolved(ticket);
            if report.stale_tokens.contains(&(record.lane, record.token)) {
                self.report_stale(&settled);
            }
            match settled.settlement.outcome {
                Outcome::Processed => self.fetcher.retire(ticket, RowState::Processed),
                Outcome::Released { .. } => self.requeue(ticket),
                Outcome::Retry { after, .. } => {
                    self.fetcher.expect_retry(now + after);
                    self.fetcher.retire(ticket, RowState::Blocking);
                }
                Outcome::Dead { park: true, .. } => self.fetcher.retire(ticket, RowState::Blocking),
                Outcome::Dead { park: false, .. } => self.fetcher.retire(ticket, RowState::Dead),
            }
        }
    }

    fn report_stale(&mut self, outcome: &Unsettled) {
        if outcome.settlement.outcome == Outcome::Processed {
            self.report(Notice::Stale(outcome.to));
        }
    }
}
