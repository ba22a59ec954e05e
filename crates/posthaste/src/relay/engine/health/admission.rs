//! Decides which of a destination's waiting records starts next.
//!
//! The [parent module](super) defines the terms.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Instant;

use super::blame::Judge;
use super::circuit::Circuit;
use super::circuits::Circuits;
use super::flood::Flood;
use super::load::Load;
use super::probes::Probes;
use crate::messages::id::MessageId;
use crate::relay::engine::buffer::Buffer;
use crate::relay::engine::protocol::{Attempt, QueueKey};
use crate::relay::group::{FailingPlace, Limit, Permit};
use crate::relay::scope::Scope;

/// After this many other starts, a doubtful record goes first, because it may have been repaired. Without one, a flood does.
const STARTS_PER_TURN: usize = 3;
/// The doubtful records take turns: the oldest, the least suspicious, and the newest.
const DOUBTFUL_TURNS: usize = 3;
/// This many of the latest records of a queue are searched for the most promising one, unless the queue is paced.
const SEARCHED_RECORDS: usize = 64;
/// With more queues, that search would cost too much.
const SEARCHED_QUEUES: usize = 256;

/// Which records go first, in that order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precedence {
    Usual,
    /// Their target's backlog would delay the other targets for long.
    Flood,
    /// They are repeats, or their target keeps failing.
    Doubtful,
}

/// What a destination's earlier starts mean for the next one.
#[derive(Debug)]
pub(super) struct Order {
    flood: Flood,
    probes: Probes,
    /// The starts since such a turn.
    usual_starts: usize,
    /// Whether a request was refused since the latest success.
    pub(super) was_refused: bool,
    doubtful_starts: usize,
    /// Whether it is the turn of a doubtful record, which has not started yet.
    pub(super) awaits_failing_slot: bool,
}

impl Order {
    pub(super) fn new(mut random: fastrand::Rng) -> Self {
        let probes = Probes::new(random.u16(..));
        Self {
            flood: Flood::default(),
            probes,
            usual_starts: STARTS_PER_TURN,
            was_refused: false,
            doubtful_starts: 0,
            awaits_failing_slot: false,
        }
    }

    fn is_turn(&self) -> bool {
        self.usual_starts >= STARTS_PER_TURN
    }

    pub(super) fn started(&mut self, attempt: &Attempt, precedence: Precedence, buffer: &Buffer) {
        let Attempt { record, queue_key, .. } = attempt;
        let takes_turn =
            precedence == Precedence::Doubtful || (precedence == Precedence::Flood && self.is_turn());
        self.usual_starts = if takes_turn { 0 } else { self.usual_starts.saturating_add(1) };
        self.doubtful_starts += usize::from(precedence == Precedence::Doubtful);
        self.awaits_failing_slot &= precedence != Precedence::Doubtful;
        self.probes.started(record.id, record.position);
        if !queue_key.is_repeat {
            // A batch needs the buffer to fill, and only a sweep would find a scheduled record again.
            let may_flood = attempt.followers.is_empty() && !buffer.is_scheduled(record.id);
            self.flood.started(may_flood.then_some(queue_key.scope));
        }
    }

    pub(super) fn accepted(&mut self, attempt: &Attempt) {
        self.probes.accepted(attempt.record.position);
        // Retries that succeed need not wait for a turn. After a refusal, the worker that has become free shows whether they do.
        if std::mem::take(&mut self.was_refused) || attempt.queue_key.is_repeat {
            self.usual_starts = STARTS_PER_TURN;
        }
    }
}

/// A read-only view of a destination's health.
#[derive(Clone, Copy)]
pub(crate) struct Admission<'a> {
    pub(super) dest: usize,
    pub(super) has_one_endpoint: bool,
    pub(super) circuits: &'a Circuits,
    pub(super) load: &'a Load,
    pub(super) judge: &'a Judge,
}

/// The state of the destination as a whole during one choice.
#[derive(Clone, Copy)]
pub(super) struct Opening {
    /// What its limit allows, and the least share of retries in it.
    pub(super) permit: Permit,
    pub(super) retry_share: usize,
    pub(super) is_slow: bool,
    pub(super) now: Instant,
}

impl Admission<'_> {
    /// Whether the oldest records of a queue must make room for the newest, which are more likely to succeed.
    pub(super) fn needs_newest(self, QueueKey { scope, is_repeat }: QueueKey) -> bool {
        let needs_newest = |scope| {
            let breaker = self.circuits.get(scope).and_then(|circuit| circuit.blocker(false));
            breaker.is_some_and(|it| it.is_confirmed() && !it.is_declared())
                || self.load.is(scope, Limit::is_timing_out)
        };
        !is_repeat && (needs_newest(scope) || (self.has_one_endpoint && needs_newest(Scope::Destination)))
    }

    pub(super) fn is_doubtful(self, queue_key: QueueKey) -> bool {
        queue_key.is_repeat || self.circuits.keeps_failing(queue_key.scope)
    }

    /// The limit of a target with its own endpoint.
    fn endpoint(&self, scope: Scope) -> Option<&Limit> {
        self.load.target(scope).filter(|_| scope.is_target() && !self.has_one_endpoint)
    }

    /// Whether a target's backlog keeps the buffer full.
    pub(super) fn fills_buffer(self, scope: Scope, order: &Order, buffer: &Buffer) -> bool {
        let quota = buffer.quota(self.dest);
        let is_flooding = |limit: &Limit| {
            order.flood.is_of(scope)
                || (order.flood.is_possible() && quota.is_crawling() && limit.in_flight() > 0)
        };
        quota.is_slow() && self.endpoint(scope).is_some_and(is_flooding)
    }

    pub(super) fn precedence(self, queue_key: QueueKey, order: &Order, buffer: &Buffer) -> Precedence {
        let holds_slots =
            || order.flood.is_possible() && self.endpoint(queue_key.scope).is_some_and(Limit::holds_slots);
        if self.is_doubtful(queue_key) {
            Precedence::Doubtful
        } else if self.fills_buffer(queue_key.scope, order, buffer) || holds_slots() {
            Precedence::Flood
        } else {
            Precedence::Usual
        }
    }

    /// What a queue's target and the breakers allow now.
    fn permit(
        self,
        QueueKey { scope, is_repeat }: QueueKey,
        Opening { retry_share, is_slow, now, .. }: Opening,
    ) -> Permit {
        let of_circuit = |circuit: &Circuit, least: Option<usize>| {
            let is_used_up = |least| circuit.retries.in_flight >= circuit.retries.share(least);
            match &circuit.breaker {
                Some(breaker) if breaker.paces_retries() => breaker.permit(is_repeat, now),
                _ if is_repeat && least.is_some_and(is_used_up) => Permit::Nothing,
                Some(breaker) => breaker.permit(is_repeat, now),
                None => Permit::Any,
            }
        };

        let of_whole = of_circuit(
            &self.circuits.whole,
            (is_slow || !self.circuits.keeps_failing(scope)).then_some(retry_share),
        );
        let target = self.circuits.get(scope).filter(|_| scope.is_target());
        let of_target =
            target.map_or(Permit::Any, |it| of_circuit(it, self.load.target(scope).map(Limit::retry_share)));
        of_whole.min(of_target).min(self.load.permit(scope, now))
    }

    /// The held queues that may start a record.
    fn queues(
        self,
        buffer: &Buffer,
        opening: Opening,
    ) -> impl Iterator<Item = (QueueKey, &VecDeque<MessageId>)> {
        buffer
            .held(self.dest)
            .filter(move |(queue_key, _)| self.permit(*queue_key, opening) > Permit::Nothing)
    }

    /// The oldest record of each precedence that may start. `ready` is a usual one.
    fn oldest(
        self,
        ready: Option<MessageId>,
        order: &Order,
        buffer: &Buffer,
        opening: Opening,
    ) -> [Option<MessageId>; 3] {
        let mut oldest = [ready, None, None];
        for (queue_key, ids) in self.queues(buffer, opening) {
            let known = &mut oldest[self.precedence(queue_key, order, buffer) as usize];
            *known = known
                .iter()
                .chain(ids.front())
                .copied()
                .reduce(|first, second| buffer.earlier(first, second));
        }
        oldest
    }

    /// The record to start next. Ready records that cannot go first are held.
    pub(super) fn choose(
        self,
        order: &mut Order,
        buffer: &mut Buffer,
        failing: &FailingPlace,
        opening: Opening,
    ) -> Option<MessageId> {
        let ready = self.next_ready(order, buffer, opening);
        if ready.is_some_and(|id| buffer.waiting(id).is_some_and(|it| it.is_suspect)) {
            return ready;
        }

        let buffer = &*buffer;
        let [usual, flood, doubtful] = self.oldest(ready, order, buffer, opening);
        let healthy = if order.is_turn() { flood.or(usual) } else { usual.or(flood) };
        let has_share = self.load.doubtful() < self.circuits.whole.retries.share(opening.retry_share);
        let doubtful = doubtful.filter(|_| healthy.is_none() || (order.is_turn() && has_share));
        order.awaits_failing_slot = doubtful.is_some();

        let takes_oldest = order.doubtful_starts.is_multiple_of(DOUBTFUL_TURNS)
            || buffer.held(self.dest).len() > SEARCHED_QUEUES;
        let next = match doubtful.filter(|_| failing.is_free(self.load.doubtful())) {
            Some(oldest) if takes_oldest => Some(oldest),
            Some(_) => self.most_promising(order, buffer, opening),
            None => healthy,
        }?;

        let queue_key = buffer.waiting(next)?.queue_key;
        let is_probe = opening.permit.min(self.permit(queue_key, opening)) == Permit::Probe;
        if is_probe && !queue_key.is_repeat {
            self.probe(queue_key, order, buffer, opening)
        } else {
            Some(next)
        }
    }

    /// The first ready record that may go first. It holds those before it.
    fn next_ready(self, order: &Order, buffer: &mut Buffer, opening: Opening) -> Option<MessageId> {
        loop {
            let (id, queue_key) = buffer.ready(self.dest).next()?;
            let is_usual = self.precedence(queue_key, order, buffer) == Precedence::Usual
                && self.load.permit(queue_key.scope, opening.now) == Permit::Any;
            if (is_usual || buffer.has_suspect(self.dest))
                && self.permit(queue_key, opening) > Permit::Nothing
            {
                return Some(id);
            }
            buffer.hold(id);
        }
    }

    /// The newest of the least suspicious doubtful records, or in every other turn the newest of all.
    fn most_promising(self, order: &Order, buffer: &Buffer, opening: Opening) -> Option<MessageId> {
        let weighs_suspicion = order.doubtful_starts % DOUBTFUL_TURNS == 1;
        let queues = self.queues(buffer, opening).filter(|(queue_key, _)| self.is_doubtful(*queue_key));
        let ranked = queues.flat_map(|(queue_key, ids)| {
            let suspicion = self.judge.suspicion(queue_key.scope);
            let searched = if self.circuits.is_paced(queue_key) { usize::MAX } else { SEARCHED_RECORDS };
            let records = ids.iter().rev().take(searched).filter_map(|id| Some(buffer.waiting(*id)?.record));
            records.map(move |it| (weighs_suspicion.then(|| suspicion(it)), Reverse(it.position), it.id))
        });
        ranked.min().map(|(.., id)| id)
    }

    /// An untried record that may start instead of one of the queue `next`. It is of a target with the fewest requests in flight.
    fn probe(
        self,
        next: QueueKey,
        order: &mut Order,
        buffer: &Buffer,
        opening: Opening,
    ) -> Option<MessageId> {
        let tests_whole = opening.permit.min(self.permit(QueueKey::default(), opening)) == Permit::Probe;
        let is_candidate = |queue_key: QueueKey| {
            queue_key == next
                || (tests_whole
                    && !queue_key.is_repeat
                    && self.is_doubtful(queue_key) == self.is_doubtful(next)
                    && self.permit(queue_key, opening) > Permit::Nothing)
        };
        let burden = |scope| {
            let has_failed = self.circuits.breaker(scope).is_some();
            self.load.target(scope).map_or(0, Limit::in_flight) + usize::from(has_failed)
        };

        let held =
            buffer.held(self.dest).flat_map(|(queue_key, ids)| ids.iter().map(move |id| (*id, queue_key)));
        let all = held.chain(buffer.ready(self.dest)).filter(|(_, queue_key)| is_candidate(*queue_key));
        let all: Vec<_> = all.map(|(id, queue_key)| (burden(queue_key.scope), id)).collect();
        let (least, _) = *all.iter().min_by_key(|(burden, _)| burden)?;

        let best = all.into_iter().filter(|(burden, _)| *burden == least);
        let mut best: Vec<_> = best.map(|(_, id)| (buffer.position(id), id)).collect();
        best.sort_unstable();
        order.probes.choose(&best)
    }
}
