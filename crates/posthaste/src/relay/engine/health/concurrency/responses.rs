//! The latest responses, which tell whether a request has timed out in a queue or hangs.

use std::collections::VecDeque;

use crate::relay::engine::protocol::{Attempt, Start};

/// Fewer timeouts than this can be those of single messages.
pub(super) const SEVERAL_REQUESTS: usize = 3;
/// After late responses, this many timeouts without a success show a queue, even if a request has overtaken them.
pub(super) const MANY_REQUESTS: usize = 8;
const MAX_RESPONSES: usize = 32;
/// From this count, several responses end the suspicion of a queue.
const MAX_QUEUED: usize = MANY_REQUESTS + SEVERAL_REQUESTS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Response {
    /// The attempt with this number was answered about as fast as any.
    Fast(u64),
    Ordinary,
    /// It took more than half the timeout.
    Late,
}

#[derive(Debug, Default)]
pub(super) struct Responses {
    /// The newest comes first.
    latest: VecDeque<Response>,
    late: usize,
    /// The first attempts that may have timed out in a queue. A response cancels one.
    queued: usize,
}

impl Responses {
    pub(super) fn add(&mut self, attempt: &Attempt, response: Response) {
        self.latest.truncate(MAX_RESPONSES - 1);
        self.latest.push_front(response);
        self.late = match response {
            Response::Late => SEVERAL_REQUESTS.min(self.late + 1),
            Response::Fast(_) | Response::Ordinary => self.late.saturating_sub(1),
        };

        // A backlog can consist of repeats alone. One that is answered late does not hang, and may have waited.
        let is_late_repeat = attempt.group.is_repeat && response == Response::Late;
        self.queued = if is_late_repeat { MAX_QUEUED } else { self.queued.saturating_sub(1) };
    }

    pub(super) fn timed_out(&mut self, attempt: &Attempt) {
        if !attempt.group.is_repeat && self.has_recent_late() && !self.rule_out_queue(attempt.start) {
            self.queued = MAX_QUEUED.min(self.queued + 1);
        }
    }

    /// The number of recent late responses. Any other response cancels one.
    pub(super) fn late(&self) -> usize {
        self.late
    }

    /// Whether the timeouts of repeats are likely to come from a queue. A queue does not spare the first attempts.
    pub(super) fn suggest_queue(&self, load: usize) -> bool {
        self.has_recent_late() && self.queued >= (load / 2).clamp(1, MANY_REQUESTS)
    }

    /// A queue causes late responses just before its timeouts.
    fn has_recent_late(&self) -> bool {
        self.latest.iter().take(SEVERAL_REQUESTS).any(|response| *response == Response::Late)
    }

    /// Whether too many requests have overtaken an attempt for it to be in a queue.
    ///
    /// A queue answers at a steady rate, so it gives more late responses than fast ones before a timeout.
    fn rule_out_queue(&self, start: Start) -> bool {
        let has_overtaken = |it: &&Response| matches!(it, Response::Fast(number) if *number > start.number);
        let overtaking = self.latest.iter().filter(has_overtaken).count();
        let late = self.latest.iter().filter(|response| **response == Response::Late).count();
        overtaking >= MANY_REQUESTS && overtaking > late * 2
    }
}
