//! Retention cleanup, which one relay runs at a time.

use std::time::{Duration, SystemTime};

use super::table::{RowKey, Status, Table, deadline, is_older};
use crate::store::{UpkeepReport, UpkeepRequest};

/// How long a relay stays registered after its lease has expired.
const RELAY_RETENTION: Duration = Duration::from_hours(24);

impl Table {
    pub(super) fn maintain(&mut self, request: &UpkeepRequest, now: SystemTime) -> UpkeepReport {
        if self.maintenance_lease.is_some_and(|(holder, until)| holder != request.relay && until > now) {
            return UpkeepReport::default();
        }
        self.maintenance_lease = Some((request.relay, deadline(now, request.lease)));
        self.relays.retain(|_, relay| !is_older(relay.leased_until, RELAY_RETENTION, now));
        let purged = request.keep_processed.map_or(0, |keep| {
            let row_keys = self.settled_before(Status::Processed, keep, request.limit, now);
            for row_key in &row_keys {
                self.remove(*row_key);
            }
            row_keys.len()
        });
        let keys_purged = request.keep_keys.map_or(0, |keep| self.purge_keys(keep, request.limit, now));
        let more = purged.max(keys_purged) >= request.limit;
        UpkeepReport { ours: true, purged, keys_purged, inbox_purged: 0, more }
    }

    /// The rows with this status that were settled more than `age` ago, oldest first.
    pub(super) fn settled_before(
        &self,
        status: Status,
        age: Duration,
        limit: usize,
        now: SystemTime,
    ) -> Vec<RowKey> {
        let mut row_keys = self.row_keys_by_age();
        row_keys.retain(|row_key| {
            let row = &self.rows[row_key];
            row.status == status && row.settled_before(age, now)
        });
        row_keys.truncate(limit);
        row_keys
    }

    fn purge_keys(&mut self, keep: Duration, limit: usize, now: SystemTime) -> usize {
        let old = self.keys.iter().filter(|(_, enqueued_at)| is_older(**enqueued_at, keep, now));
        let old: Vec<_> = old.map(|(key, _)| key.clone()).take(limit).collect();
        for key in &old {
            self.keys.remove(key);
        }
        old.len()
    }
}
