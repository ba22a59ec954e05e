//! Decides which buffered record starts next.

mod breaker;
mod rate_limit;
mod recovery;

use std::time::{Duration, Instant};

use self::breaker::Breaker;
use self::rate_limit::RateLimiter;
use self::recovery::Recovery;
use super::buffer::Buffer;
use super::protocol::{Attempt, DestinationStatus};
use crate::publisher::FailureClass;
use crate::relay::config::Config;

/// Everything that can keep attempts to one destination from starting.
#[derive(Debug)]
struct Gate {
    /// `None` until the store has said whether an operator paused it.
    paused: Option<bool>,
    breaker: Breaker,
    limiter: RateLimiter,
    max_in_flight: usize,
    succeeded_at: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Dispatcher {
    gates: Vec<Gate>,
    recovery: Recovery,
}

impl Dispatcher {
    pub(super) fn new(config: &Config) -> Self {
        let gates = config.destinations.iter().map(|destination| Gate {
            paused: None,
            breaker: Breaker::default(),
            limiter: RateLimiter::new(destination.rate_limit),
            max_in_flight: destination.max_in_flight,
            succeeded_at: None,
        });
        Self { gates: gates.collect(), recovery: Recovery::default() }
    }

    pub(super) fn recovery(&mut self) -> &mut Recovery {
        &mut self.recovery
    }

    pub(super) fn tick(&mut self, buffer: &mut Buffer, now: Instant) {
        self.gates.iter_mut().for_each(|gate| gate.breaker.tick(now, |ticket| buffer.is_in_flight(ticket)));
        if self.recovery.expire(now) {
            buffer.clear_suspects();
        }
    }

    /// Starts the next attempt, if one may start.
    pub(super) fn start(&mut self, buffer: &mut Buffer, now: Instant) -> Option<Attempt> {
        if self.recovery.is_isolating(now) {
            return None;
        }
        let mut available = (0..self.gates.len()).filter(|to| self.may_start(*to, buffer, now));
        let suspect = available.clone().find(|to| buffer.has_suspect(*to));
        let to = suspect.or_else(|| available.next().filter(|_| self.recovery.wanted().is_none()))?;
        let attempt = buffer.start(to)?;
        self.gates[to].breaker.started(attempt.ticket);
        self.gates[to].limiter.started(now);
        if attempt.suspect {
            self.recovery.isolate(attempt.ticket, now);
        }
        Some(attempt)
    }

    fn may_start(&self, to: usize, buffer: &Buffer, now: Instant) -> bool {
        let gate = &self.gates[to];
        buffer.has_ready(to)
            && buffer.in_flight_to(to) < gate.max_in_flight
            && gate.paused == Some(false)
            && gate.breaker.may_start()
            && gate.limiter.not_before(now).is_none()
    }

    /// The destination accepted or refused a record. Returns whether that ended an outage.
    pub(super) fn answered(&mut self, to: usize, accepted_at: Option<Instant>) -> bool {
        let gate = &mut self.gates[to];
        gate.succeeded_at = accepted_at.or(gate.succeeded_at);
        gate.breaker.answered()
    }

    /// The destination is down or throttling. Returns the pause, if a new one begins.
    pub(super) fn unavailable(
        &mut self,
        to: usize,
        class: FailureClass,
        now: Instant,
        random: &mut fastrand::Rng,
    ) -> Option<Duration> {
        self.gates[to].breaker.open(class, now, random)
    }

    /// Returns whether this changed anything for an operator.
    pub(super) fn set_paused(&mut self, to: usize, paused: bool) -> bool {
        self.gates[to].paused.replace(paused).unwrap_or(false) != paused
    }

    pub(super) fn is_paused(&self, to: usize) -> bool {
        self.gates[to].paused == Some(true)
    }

    pub(super) fn is_down(&self, to: usize) -> bool {
        self.gates[to].breaker.outage().is_some()
    }

    pub(super) fn timeouts(&self, now: Instant) -> impl Iterator<Item = Instant> {
        let of_gate = move |gate: &Gate| {
            [gate.breaker.outage().map(|outage| outage.retry_at), gate.limiter.not_before(now)]
        };
        self.gates.iter().flat_map(of_gate).flatten().chain(self.recovery.timeouts())
    }

    pub(super) fn status(&self, to: usize, buffer: &Buffer) -> DestinationStatus {
        let (outage, succeeded_at) = (self.gates[to].breaker.outage(), self.gates[to].succeeded_at);
        DestinationStatus {
            outage,
            paused: self.is_paused(to),
            in_flight: buffer.in_flight_to(to),
            succeeded_at,
        }
    }
}
