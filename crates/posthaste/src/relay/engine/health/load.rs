//! A relay's requests to one destination, and the concurrency limits that they count against.

use std::sync::Arc;
use std::time::Instant;

use hashbrown::HashMap;

use super::circuits::Circuits;
use crate::relay::destination::DestinationConfig;
use crate::relay::engine::buffer::Buffer;
use crate::relay::engine::protocol::{Attempt, QueueKey, Ticket};
use crate::relay::group::{Bounds, Ending, Limit, Member, Permit, RetryScore, Role, SharedLimit, Start};
use crate::relay::scope::Scope;

/// Targets that are not in use are dropped once there are this many.
const MIN_KEPT: usize = 4_096;
/// In a group, a target whose requests time out gets this part of `max_in_flight` for its probes.
const PROBE_DIVISOR: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Single,
    /// One bad message suffices to fail it, so its refusal does not show that the receiver is busy.
    Batch,
    /// A single record of a failed batch. Its success does not show that either.
    PartOfBatch,
}

#[derive(Debug, Clone, Copy)]
struct Request {
    ticket: Ticket,
    start: Start,
    queue_key: QueueKey,
    kind: Kind,
    /// Whether its target kept failing when it started, and whether the destination was slow.
    is_failing: bool,
    is_slow: bool,
}

impl Request {
    /// The scopes among whose retries it counts. A failing target leaves the destination's share to the others, unless
    /// they may have one queue.
    fn retried_at(self) -> impl Iterator<Item = Scope> {
        let QueueKey { scope, is_repeat } = self.queue_key;
        scope
            .and_destination()
            .filter(move |it| is_repeat && (*it == scope || !self.is_failing || self.is_slow))
    }
}

#[derive(Debug)]
pub(crate) struct Load {
    bounds: Bounds,
    has_one_endpoint: bool,
    /// Whether the targets are handlers, whose failures say nothing about each other.
    has_handlers: bool,
    /// The limit of the destination, which the relays of the group share.
    pub(super) whole: Arc<SharedLimit>,
    /// This relay's own limits. [`Scope::Destination`] stands for the records without a target.
    targets: HashMap<Scope, Limit>,
    /// Whether other relays may need the slots of requests that hang. Only then do those records have such a limit.
    shares_slots: bool,
    prune_at: usize,
    /// By the number of their start.
    requests: HashMap<u64, Request>,
    /// How many of them are retries, or go to a failing target.
    doubtful: usize,
}

impl Load {
    pub(super) fn new(config: &DestinationConfig, member: &Member) -> Self {
        let bounds = Bounds { max: config.max_in_flight, timeout: config.latency_limit };
        Self {
            bounds,
            has_one_endpoint: config.has_one_endpoint,
            has_handlers: config.has_handlers(),
            whole: member.limit(&config.name, config.instance, bounds),
            targets: HashMap::new(),
            shares_slots: member.is_grouped && bounds.timeout.is_some(),
            prune_at: MIN_KEPT,
            requests: HashMap::new(),
            doubtful: 0,
        }
    }

    pub(crate) fn doubtful(&self) -> usize {
        self.doubtful
    }

    pub(super) fn target(&self, scope: Scope) -> Option<&Limit> {
        self.targets.get(&scope)
    }

    /// Asks the limit of a scope a question. A target that has none yet says no.
    pub(crate) fn is(&self, scope: Scope, question: impl FnOnce(&Limit) -> bool) -> bool {
        match scope {
            Scope::Destination => question(&self.whole.lock()),
            Scope::Target(_) => self.target(scope).is_some_and(question),
        }
    }

    /// What the limit of a target allows.
    pub(super) fn permit(&self, scope: Scope, now: Instant) -> Permit {
        let Some(limit) = self.target(scope) else { return Permit::Any };
        let has_used_share = self.shares_slots
            && limit.is_timing_out()
            && limit.in_flight() >= self.bounds.max.div_ceil(PROBE_DIVISOR);
        if has_used_share { Permit::Nothing } else { limit.permit(now) }
    }

    pub(super) fn recover(&mut self, scope: Scope) {
        if !scope.is_target() {
            self.whole.lock().recover();
        }
        self.targets.get_mut(&scope).into_iter().for_each(Limit::recover);
    }

    /// `is_split`: its first record has only failed in a batch. `share` is this process's part of the destination's load.
    pub(super) fn started(&mut self, attempt: &Attempt, is_split: bool, circuits: &mut Circuits, share: f64) {
        let Attempt { ticket, start, queue_key, .. } = *attempt;
        let QueueKey { scope, is_repeat } = queue_key;
        let is_slow = is_repeat && self.whole.lock().is_slow();
        let kind = match (attempt.followers.is_empty(), is_split) {
            (false, _) => Kind::Batch,
            (true, true) => Kind::PartOfBatch,
            (true, false) => Kind::Single,
        };
        let is_first_attempt = !(is_repeat || (is_split && kind == Kind::Batch));
        let request =
            Request { ticket, start, queue_key, kind, is_failing: circuits.keeps_failing(scope), is_slow };
        self.requests.insert(start.number, request);
        self.doubtful += usize::from(is_repeat || request.is_failing);
        request.retried_at().for_each(|scope| circuits.entry(scope).retries.in_flight += 1);

        let target = (scope.is_target() || self.shares_slots)
            .then(|| self.targets.entry(scope).or_insert_with(|| Limit::new(self.bounds)));
        let has_endpoint = scope.is_target() && !self.has_one_endpoint;
        let own = target.as_ref().filter(|_| has_endpoint).map(|limit| limit.in_flight() + 1);
        // The failures of a target that is paced already say nothing about the others.
        let is_paced = scope.is_target() && circuits.get(scope).is_some_and(|it| it.blocker(false).is_some());
        let mut whole = self.whole.lock();
        if own.is_some() {
            whole.add_endpoint();
        }
        let [of_whole, role] = roles(own, whole.in_flight() + 1, share);
        whole.started(start, is_first_attempt && !is_paced, of_whole);
        drop(whole);
        target.into_iter().for_each(|limit| limit.started(start, is_first_attempt, role));

        if self.targets.len() >= self.prune_at {
            self.targets.retain(|scope, limit| limit.in_flight() > 0 || circuits.breaker(*scope).is_some());
            circuits.prune(|scope| self.targets.contains_key(&scope));
            self.prune_at = self.targets.len() + MIN_KEPT.max(self.targets.len() / 2);
        }
    }

    /// Records the end of a request, once. Returns whether the destination, and whether the target, refuses a run of requests.
    pub(super) fn ended(
        &mut self,
        start: Start,
        ending: Ending,
        circuits: &mut Circuits,
        now: Instant,
    ) -> [bool; 2] {
        let Some(request) = self.requests.remove(&start.number) else { return [false; 2] };
        let QueueKey { scope, is_repeat } = request.queue_key;
        self.doubtful -= usize::from(is_repeat || request.is_failing);
        request.retried_at().for_each(|scope| circuits.entry(scope).retries.in_flight -= 1);

        let end = |scope: Scope, limit: &mut Limit, circuits: &mut Circuits| {
            if is_repeat && request.kind == Kind::Single && ending == Ending::Accepted {
                circuits.entry(scope).retries.accepted(limit.size());
            }
            let score = circuits.get(scope).map_or_default(|it| it.retries.score);
            let score = if request.kind == Kind::Batch && ending == Ending::Refused {
                score.doubted()
            } else {
                score
            };
            let is_ignored = self.has_handlers && !scope.is_target() && ending != Ending::Accepted;
            limit.ended(start, if is_ignored { Ending::Other } else { ending }, score, now)
        };
        let of_whole = end(Scope::Destination, &mut self.whole.lock(), circuits);
        match self.targets.get_mut(&scope) {
            Some(limit) if scope.is_target() => [of_whole, end(scope, limit, circuits)],
            Some(limit) => {
                // The destination's limit answers for refusals.
                let ending = if ending == Ending::Refused { Ending::Other } else { ending };
                limit.ended(start, ending, RetryScore::default(), now);
                [of_whole; 2]
            }
            None => [of_whole; 2],
        }
    }

    /// Ends the requests that have left the buffer without a result, as when their lane was lost.
    pub(super) fn end_abandoned(
        &mut self,
        dest: usize,
        buffer: &Buffer,
        circuits: &mut Circuits,
        now: Instant,
    ) {
        if self.requests.len() > buffer.in_flight_to(dest) {
            let mut abandoned: Vec<_> = self
                .requests
                .values()
                .filter(|it| !buffer.is_in_flight(it.ticket))
                .map(|it| it.start)
                .collect();
            abandoned.sort_unstable_by_key(|start| start.number);
            for start in abandoned {
                self.ended(start, Ending::Other, circuits, now);
            }
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        for Request { start, .. } in self.requests.values() {
            self.whole.lock().ended(*start, Ending::Other, RetryScore::default(), start.at);
        }
    }
}

/// The roles of the destination's and the target's limit. `own` counts the requests of a target with its own endpoint.
#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
fn roles(own: Option<usize>, total: usize, share: f64) -> [Role; 2] {
    let Some(own) = own else { return [Role::Searches { share }, Role::Follows] };

    // A queue that one endpoint has filled must not lower the limit for the others.
    let is_dominant = own > 1 && own * 4 > total * 3;
    let of_whole = if is_dominant { Role::Delegates { slots: own * 2 } } else { Role::Searches { share } };
    [of_whole, Role::Searches { share: share * own as f64 / total as f64 }]
}
