//! Congestion control for each routing key that the broker has refused.
//!
//! A refusal closes the key's gate. A closed gate lets one probe through, with exponential backoff. Once a probe is
//! accepted, the number of messages in flight grows gradually, because the queue is probably still nearly full.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The limit of the backoff when many routing keys share the probe rate.
const MAX_SHARED_BACKOFF: Duration = Duration::from_mins(1);
/// The number of accepted messages that earn one more slot, which bounds the share of messages that the broker refuses.
const ACCEPTS_PER_SLOT: u32 = 8;
const ACCEPTS_TO_RECOVER: u32 = 4_096;
const MAX_GATES: usize = 16_384;
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies the closing of a gate after which a message was admitted. Answers to older messages are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket(u64);

pub(super) enum Admission {
    Send(Option<Ticket>),
    SendAt(Instant, Ticket),
    /// Ask again when a ticket is released.
    Wait,
    Refuse(Duration, &'static str),
}

/// The gates, by the hash of their routing key.
pub(super) struct Gates {
    by_key: HashMap<u64, Gate>,
    closings: u64,
    /// Only one probe at a time waits for its turn, so that probes cannot take up the relay's slots.
    waiting_until: Instant,
    next_prune: Instant,
}

struct Gate {
    ticket: Ticket,
    reason: &'static str,
    backoff: Duration,
    next_probe: Instant,
    expires: Instant,
    accepted: u32,
    in_flight: u32,
}

impl Gates {
    pub(super) fn new(now: Instant) -> Self {
        Self { by_key: HashMap::new(), closings: 0, waiting_until: now, next_prune: now }
    }

    /// Decides on a message that can wait until `deadline`.
    pub(super) fn admit(&mut self, key: u64, now: Instant, deadline: Instant) -> Admission {
        if now >= self.next_prune {
            self.next_prune = now + PRUNE_INTERVAL;
            self.by_key.retain(|_, gate| gate.in_flight > 0 || gate.expires > now);
        }
        let Some(gate) = self.by_key.get_mut(&key) else { return Admission::Send(None) };
        let has_slot = gate.in_flight <= gate.accepted / ACCEPTS_PER_SLOT;
        if has_slot && gate.next_probe <= now {
            gate.in_flight += 1;
            Admission::Send(Some(gate.ticket))
        } else if has_slot && gate.next_probe <= deadline && self.waiting_until <= now {
            gate.in_flight += 1;
            self.waiting_until = gate.next_probe;
            Admission::SendAt(gate.next_probe, gate.ticket)
        } else if gate.accepted > 0 && now < deadline {
            Admission::Wait
        } else {
            // The longer a probe is unanswered, the longer the others stay away.
            let overdue = if gate.accepted == 0 { now - gate.next_probe } else { Duration::ZERO };
            Admission::Refuse(
                (gate.next_probe - now).max(overdue.clamp(MIN_BACKOFF, MAX_BACKOFF)),
                gate.reason,
            )
        }
    }

    pub(super) fn accepted(&mut self, key: u64, ticket: Option<Ticket>, now: Instant) {
        if let Some(gate) = self.by_key.get_mut(&key).filter(|gate| Some(gate.ticket) == ticket) {
            gate.accepted += 1;
            gate.expires = now + MAX_BACKOFF * 2;
            if gate.accepted >= ACCEPTS_TO_RECOVER {
                self.by_key.remove(&key);
            }
        }
    }

    /// Closes the gate and returns the time until its next probe.
    pub(super) fn refused(
        &mut self,
        key: u64,
        ticket: Option<Ticket>,
        reason: &'static str,
        now: Instant,
    ) -> Duration {
        let backoff = match self.by_key.get(&key) {
            Some(gate) if Some(gate.ticket) != ticket => return gate.backoff,
            Some(gate) if gate.accepted == 0 => (gate.backoff * 2).min(MAX_BACKOFF),
            None if self.by_key.len() >= MAX_GATES => return MAX_SHARED_BACKOFF,
            Some(_) | None => MIN_BACKOFF,
        };
        // Many routing keys can lead to the same queues, so they share one probe per `MIN_BACKOFF`.
        let shared = MIN_BACKOFF * u32::try_from(self.by_key.len()).unwrap_or(u32::MAX);
        let backoff = backoff.max(shared.min(MAX_SHARED_BACKOFF));
        self.closings += 1;
        let (ticket, next_probe) = (Ticket(self.closings), now + backoff);
        let expires = next_probe + MAX_SHARED_BACKOFF;
        self.by_key
            .insert(key, Gate { ticket, reason, backoff, next_probe, expires, accepted: 0, in_flight: 0 });
        backoff
    }

    pub(super) fn release(&mut self, key: u64, ticket: Ticket) {
        if let Some(gate) = self.by_key.get_mut(&key).filter(|gate| gate.ticket == ticket) {
            gate.in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gates_are_limited_in_number_and_expire() {
        let now = Instant::now();
        let mut gates = Gates::new(now);
        for key in 0..2 * MAX_GATES as u64 {
            gates.refused(key, None, "nacked", now);
        }
        assert_eq!(gates.by_key.len(), MAX_GATES);
        let later = now + MAX_SHARED_BACKOFF * 2;
        assert!(matches!(gates.admit(0, later, later), Admission::Send(None)));
        assert!(gates.by_key.is_empty());
    }
}
