//! Decides which of a destination's queues may start a request now.
//!
//! The [parent module](super) defines the terms.

use std::time::Instant;

use super::blame::Judge;
use super::circuit::Circuit;
use super::circuits::Circuits;
use super::flood::Flood;
use super::repeats::RepeatOrder;
use super::slots::SharedSlots;
use crate::id::MessageId;
use crate::relay::engine::buffer::{Buffer, Pick};
use crate::relay::engine::protocol::QueueKey;
use crate::relay::scope::Scope;

/// A read-only view of a destination's health, for the dispatcher.
pub(crate) struct Admission<'a> {
    pub(super) dest: usize,
    /// The scope of the endpoint, if all targets share one.
    pub(super) shared_endpoint: Option<Scope>,
    pub(super) circuits: &'a Circuits,
    pub(super) judge: &'a Judge,
    pub(super) slots: Option<&'a SharedSlots>,
    pub(super) flood: &'a Flood,
    pub(super) repeats: &'a RepeatOrder,
}

impl Admission<'_> {
    /// Whether only the newest records of a queue may succeed.
    pub(crate) fn needs_newest(&self, queue_key: QueueKey) -> bool {
        let needs_newest = |scope| self.circuits.get(scope).is_some_and(Circuit::needs_newest);
        !queue_key.is_repeat
            && (self.shared_endpoint.is_some_and(needs_newest) || needs_newest(queue_key.scope))
    }

    /// Whether the destination is to be tested with the newest record of all its targets.
    pub(crate) fn tests_with_newest(&self, buffer: &Buffer, now: Instant) -> bool {
        let fails_as_one = self.shared_endpoint.is_some() || self.circuits.whole.needs_newest();
        fails_as_one && self.permit(QueueKey::default(), buffer, now) == Some(Pick::Newest)
    }

    /// Whether a queue has low priority, so that its records start only if no others can.
    pub(crate) fn yields(&self, queue_key: QueueKey, buffer: &Buffer) -> bool {
        match self.slots {
            Some(slots) => slots.prefers_healthy() && self.keeps_failing(queue_key),
            None => self.is_flooding(queue_key.scope, buffer),
        }
    }

    /// Whether a target's backlog would delay the other targets for long. The buffer then keeps only a limited number
    /// of its records. A cursor of that target reads the others from the table again.
    fn is_flooding(&self, scope: Scope, buffer: &Buffer) -> bool {
        scope.is_target() && self.flood.is_of(scope) && buffer.quota(self.dest).is_slow()
    }

    /// Whether a queue competes for the shared slots as a failing one.
    pub(super) fn keeps_failing(&self, QueueKey { scope, is_repeat }: QueueKey) -> bool {
        match scope {
            Scope::Destination => is_repeat && self.circuits.is_blocking_all(scope),
            Scope::Target(_) => self.circuits.keeps_failing(scope),
        }
    }

    /// Whether the oldest record that waits only for a request slot belongs to a failing target.
    pub(super) fn is_failing_target_next(&self, buffer: &Buffer, now: Instant) -> bool {
        let held = buffer.held(self.dest).filter_map(|(queue_key, ids)| Some((*ids.front()?, queue_key)));
        let oldest = held
            .chain(buffer.next_ready(self.dest, Pick::Oldest))
            .filter(|(_, queue_key)| self.needs_only_slot(*queue_key, buffer, now))
            .reduce(
                |first, second| if buffer.earlier(first.0, second.0) == first.0 { first } else { second },
            );
        oldest.is_some_and(|(_, queue_key)| queue_key.scope.is_target() && self.keeps_failing(queue_key))
    }

    /// Whether a queue's next record could start now if a request slot were free.
    fn needs_only_slot(&self, queue_key: QueueKey, buffer: &Buffer, now: Instant) -> bool {
        let permits = |scope, is_repeat| {
            let is_in_flight = |ticket| buffer.is_in_flight(ticket);
            self.circuits.get(scope).is_none_or(|it| it.permit(is_repeat, 0, is_in_flight, now).is_some())
        };
        !self.has_better_probe(queue_key, buffer)
            && permits(Scope::Destination, false)
            && permits(queue_key.scope, queue_key.is_repeat)
    }

    /// Whether these repeats must wait, because a record that has not failed yet is available to test the open circuit.
    fn has_better_probe(&self, queue_key: QueueKey, buffer: &Buffer) -> bool {
        let has_first_tries = || {
            buffer.held_size(self.dest, QueueKey { is_repeat: false, ..queue_key }).rows > 0
                || (!queue_key.scope.is_target() && buffer.has_ready(self.dest))
        };
        queue_key.is_repeat && self.circuits.is_blocking_all(queue_key.scope) && has_first_tries()
    }

    /// Which record of a queue may start now, if any.
    pub(crate) fn permit(&self, queue_key: QueueKey, buffer: &Buffer, now: Instant) -> Option<Pick> {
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

        let destination = &self.circuits.whole;
        let in_flight = buffer.in_flight_to(dest);
        if let Some(slots) = self.slots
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

    /// The record to start instead of `next`. Repeats may hang, so they must not fill all slots or always go first.
    pub(crate) fn preferred_to_repeat(
        &self,
        next: MessageId,
        buffer: &Buffer,
        now: Instant,
    ) -> Option<MessageId> {
        let queue_key = buffer.waiting(next).filter(|it| it.queue_key.is_repeat && !it.is_suspect)?.queue_key;
        let compete = |scope| self.circuits.get(scope).is_some_and(|it| it.concurrency.repeats_compete());
        let must_rotate = compete(queue_key.scope) || compete(Scope::Destination);
        let are_majority = buffer.repeats_in_flight(self.dest) * 2 > buffer.in_flight_to(self.dest);
        if !must_rotate && !are_majority {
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
        if !must_rotate || (are_majority && first_try.is_some()) {
            return first_try;
        }

        // A repeat other than `next` qualifies only if it has waited longer than every record that has not failed.
        let is_ahead = |id: &MessageId| first_try.is_none_or(|other| buffer.earlier(*id, other) == *id);
        let repeats = queues(true).flatten().copied().filter(is_ahead);

        let with_history = |id| Some((id, self.judge.history(id)?));
        self.repeats.choose(repeats.filter_map(with_history).chain([with_history(next)?]))
    }
}
