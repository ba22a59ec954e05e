//! Retention cleanup, which one relay runs at a time.

use std::time::{Duration, SystemTime};

use super::row::{Status, is_older};
use super::table::Table;
use crate::store::{UpkeepReport, UpkeepRequest};

pub(super) fn maintain(table: &mut Table, request: &UpkeepRequest, now: SystemTime) -> UpkeepReport {
    if !table.leases.acquire_maintenance(request.relay, request.lease, now) {
        return UpkeepReport::default();
    }
    table.leases.purge_relays(now);
    let purged = request.keep_processed.map_or(0, |keep| {
        let row_keys = table.settled_before(Status::Processed, keep, request.limit, now);
        for row_key in &row_keys {
            table.remove(*row_key);
        }
        row_keys.len()
    });
    let keys_purged = request.keep_keys.map_or(0, |keep| purge_keys(table, keep, request.limit, now));
    let more = purged.max(keys_purged) >= request.limit;
    UpkeepReport { ours: true, purged, keys_purged, inbox_purged: 0, more }
}

fn purge_keys(table: &mut Table, keep: Duration, limit: usize, now: SystemTime) -> usize {
    let old = table.keys.iter().filter(|(_, enqueued_at)| is_older(**enqueued_at, keep, now));
    let old: Vec<_> = old.map(|(key, _)| key.clone()).take(limit).collect();
    for key in &old {
        table.keys.remove(key);
    }
    old.len()
}
