//! The statements, with the table's name filled in.

use posthaste::dialect::SqliteTable as TableName;

macro_rules! statements {
    ($($name:ident),* $(,)?) => {
        /// Every statement of this crate, for one table.
        #[derive(Debug)]
        pub(crate) struct Sql {
            $(pub(crate) $name: String,)*
            pub(crate) table: TableName,
        }

        impl Sql {
            pub(crate) fn new(table: TableName) -> Self {
                Self {
                    $($name: table.fill(include_str!(concat!("sql/", stringify!($name), ".sql"))),)*
                    table,
                }
            }
        }
    };
}

statements! {
    version, tables, has_column, anchor, pending_id, unsettled_ids,
    destination_note, destination_names, destination_pause, destinations, paused,
    lease_renew, lease_report, live_relays, count_processed, lane_holds, lane_restore, lane_take, leave_lanes, leave_relay, fence,
    fetch, due_by_time, scheduled_by_key, fetch_row, held_any, held_before, revision, revise,
    settle_processed, settle_processed_held, settle_delete, settle_retry, settle_dead, settle_attempts,
    upkeep_lease, purge_scan, purge_processed, purge_dead, purge_keys, purge_inbox, purge_relays,
    count_ready, count_dead, first_ready, walk_ready, walk_waiting, relays,
    scan_all, scan_pending, scan_dead, scan_aggregate, scan_idempotency_key, scan_matches, last_sequence,
    cancel, retry, replay, fence_old_relays,
    list_dead, dead_event_type, info, details, by_id, redrive, discard,
}
