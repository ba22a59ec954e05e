//! Poison-message isolation after a crash.
//!
//! One of the records that a dead relay had in flight may have killed it. The first records of its lanes are therefore
//! *suspects*: each is published alone, after its attempt is persisted. A record that kills the process then runs out of
//! attempts, and no other record does. As many records again are published without batches, so that one in the middle of a
//! run soon becomes the first of its key.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::record::Lane;
use crate::relay::engine::protocol::{Attempt, Ticket};

const MAX_DURATION: Duration = Duration::from_secs(10);
/// A suspect that takes longer than this no longer delays the others.
const MAX_ISOLATION: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Recovery {
    deadline: Option<Instant>,
    lanes: BTreeSet<Lane>,
    /// How many more suspects to collect.
    wanted: usize,
    /// How many more records to publish without batches.
    unbatched: usize,
    /// The suspect that runs alone, and the deadline of its isolation.
    isolated: Option<(Ticket, Instant)>,
}

impl Recovery {
    pub(crate) fn begin(&mut self, lane: Lane, suspects: usize, now: Instant) {
        (self.deadline, self.wanted, self.unbatched) = (Some(now + MAX_DURATION), suspects, suspects);
        self.lanes.insert(lane);
    }

    pub(crate) fn wanted(&self) -> Option<usize> {
        (self.wanted > 0).then_some(self.wanted)
    }

    /// Whether the next record of this lane is a suspect.
    pub(crate) fn collect(&mut self, lane: Lane) -> bool {
        let is_suspect = self.wanted > 0 && self.lanes.contains(&lane);
        self.wanted -= usize::from(is_suspect);
        is_suspect
    }

    pub(crate) fn stop_collecting(&mut self) {
        self.wanted = 0;
    }

    pub(crate) fn is_isolating(&self, now: Instant) -> bool {
        self.isolated.is_some_and(|(_, until)| now < until)
    }

    pub(super) fn allows_batches(&self) -> bool {
        self.unbatched == 0
    }

    pub(super) fn started(&mut self, attempt: &Attempt, now: Instant) {
        if attempt.suspect {
            self.isolated = Some((attempt.ticket, now + MAX_ISOLATION));
        } else {
            self.unbatched = self.unbatched.saturating_sub(1);
        }
    }

    /// Ends the isolation of an attempt whose outcome is persisted.
    pub(crate) fn resolved(&mut self, ticket: Ticket) {
        self.isolated.take_if(|(isolated, _)| *isolated == ticket);
    }

    /// Ends the recovery at its deadline. Returns whether it ended now.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let is_over = self.deadline.is_some_and(|deadline| now >= deadline);
        if is_over {
            *self = Self::default();
        }
        is_over
    }

    pub(super) fn timeouts(&self) -> impl Iterator<Item = Instant> {
        self.deadline.into_iter().chain(self.isolated.map(|(_, until)| until))
    }
}
