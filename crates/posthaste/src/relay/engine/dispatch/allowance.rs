//! Keeps the records that wait for one target from filling their destination's share of the buffer.

use std::time::{Duration, Instant};

use crate::relay::capacity::Capacity;
use crate::relay::engine::buffer::{Allowance, Buffer};
use crate::relay::engine::health::HealthTracker;
use crate::relay::engine::protocol::{QueueKey, TARGET_CURSORS};
use crate::relay::scope::Scope;

/// A target that has accepted nothing for this long loses its cursor to one that needs it.
const CURSOR_IDLE: Duration = Duration::from_secs(30);

/// What a queue may hold in memory. `None`: only the share limits it.
///
/// The queues that are failing or, under congestion, at their concurrency limit divide a quarter of the share.
pub(super) fn allowance(
    health: &HealthTracker,
    cursors: &TargetCursors,
    buffer: &Buffer,
    dest: usize,
    queue_key: QueueKey,
    now: Instant,
) -> Option<Allowance> {
    // If only the newest records may succeed, the oldest must not keep them from being read.
    let keeps_newest = health.admission().needs_newest(queue_key);
    if queue_key == QueueKey::default() && !keeps_newest {
        return None;
    }

    let queues = buffer.held(dest).len().max(health.circuits().failing_targets()).max(2);
    let may_delay_others = || {
        health.circuits().is_failing(queue_key.scope)
            || (buffer.quota(dest).is_congested() && may_defer(health, cursors, buffer, dest, queue_key, now))
    };
    let takes_one = match health.circuits().probe_at(queue_key) {
        Some(probe_at) => now >= probe_at,
        None if keeps_newest || buffer.held_size(dest, queue_key).rows > 0 && may_delay_others() => true,
        None => return None,
    };

    let share = buffer.quota(dest).share();
    let min_rows = usize::from(keeps_newest && queues == 2);
    let rows = (share.rows / (4 * queues)).max(min_rows);
    let size = Capacity { rows, bytes: share.bytes / (4 * queues) };
    Some(Allowance { size, takes_one, keeps_newest })
}

/// Whether the surplus of a healthy target may return to the table.
///
/// A target that is merely paced by its latency must keep its rate. Sweeps are too slow for that, so it needs a cursor.
/// With more such targets than cursors, the others would fill the buffer anyway.
fn may_defer(
    health: &HealthTracker,
    cursors: &TargetCursors,
    buffer: &Buffer,
    dest: usize,
    queue_key: QueueKey,
    now: Instant,
) -> bool {
    if !health.circuits().is_paced(queue_key.scope, now) || health.admission().yields(queue_key, buffer) {
        return true;
    }

    let healthy_queues = buffer.held(dest).len().saturating_sub(health.circuits().failing_targets());
    healthy_queues <= TARGET_CURSORS && cursors.is_available(queue_key.scope, now)
}

/// The targets that have a cursor, and when each last accepted a record.
#[derive(Debug, Default)]
pub(super) struct TargetCursors([Option<(Scope, Instant)>; TARGET_CURSORS]);

impl TargetCursors {
    pub(super) fn owner(&self, index: usize) -> Option<Scope> {
        self.0[index].map(|(target, _)| target)
    }

    /// Whether the owner of a cursor has recently accepted a record.
    pub(super) fn is_active(&self, index: usize, now: Instant) -> bool {
        self.0[index].is_some_and(|(_, accepted_at)| now < accepted_at + CURSOR_IDLE)
    }

    /// Whether a target has a cursor, or would get one.
    fn is_available(&self, target: Scope, now: Instant) -> bool {
        self.of(target).or_else(|| self.free(now)).is_some()
    }

    fn free(&self, now: Instant) -> Option<usize> {
        (0..TARGET_CURSORS).find(|index| !self.is_active(*index, now))
    }

    pub(super) fn of(&self, target: Scope) -> Option<usize> {
        (0..TARGET_CURSORS).find(|index| self.owner(*index) == Some(target))
    }

    /// Renews the cursor of a target that accepted a record, or gives it one if it `has_backlog`.
    pub(super) fn accepted(&mut self, target: Scope, has_backlog: bool, now: Instant) {
        let needs_cursor = has_backlog && target.is_target();

        let mut index = self.of(target);
        if index.is_none() && needs_cursor {
            index = self.free(now);
        }
        if let Some(index) = index {
            self.0[index] = Some((target, now));
        }
    }
}
