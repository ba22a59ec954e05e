//! Finds a target whose backlog takes most of its destination's requests.
//!
//! Such a target goes last, and its surplus is read from the table again. With several even targets, that would only
//! multiply the reads.

use crate::relay::scope::Scope;

/// Each request of the leading target earns a point, and any other costs this many. So it needs three quarters of them.
const COST_OF_OTHERS: u32 = 3;
const MAX_POINTS: u32 = 64;

#[derive(Debug, Default)]
pub(super) struct Flood {
    leader: Option<Scope>,
    points: u32,
    /// Whether the latest request could be part of a flood.
    is_possible: bool,
}

impl Flood {
    /// Counts a request. `target` is `None` if the request cannot be part of a flood.
    pub(super) fn started(&mut self, target: Option<Scope>) {
        self.is_possible = target.is_some();
        if self.points == 0 {
            self.leader = target;
        }
        self.points = if target.is_some() && target == self.leader {
            MAX_POINTS.min(self.points + 1)
        } else {
            self.points.saturating_sub(COST_OF_OTHERS)
        };
    }

    pub(super) fn is_possible(&self) -> bool {
        self.is_possible
    }

    pub(super) fn is_of(&self, target: Scope) -> bool {
        self.leader == Some(target) && self.points >= MAX_POINTS / 2
    }
}
