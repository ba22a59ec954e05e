//! The statements, with the table's name filled in.

use posthaste::dialect::SqliteTable as TableName;

macro_rules! statements {
    ($($name:ident: $path:literal),* $(,)?) => {
        /// Every statement of this crate, for one table.
        #[derive(Debug)]
        pub(crate) struct Sql {
            $(pub(crate) $name: String,)*
            pub(crate) table: TableName,
        }

        impl Sql {
            pub(crate) fn new(table: TableName) -> Self {
                Self {
                    $($name: table.fill(include_str!($path)),)*
                    table,
                }
            }
        }
    };
}

statements! {
    version: "../table/schema_version.sql",
    tables: "../table/find_object.sql",
    has_column: "../table/has_column.sql",
    held_any: "../table/has_blockers.sql",
    pending_id: "../table/pending_id.sql",
    revise: "../table/bump_revision.sql",
    lane_restore: "../table/create_lane.sql",
    purge_processed: "../table/delete_processed.sql",
    lease_renew: "../lease/renew_lease.sql",
    lease_report: "../lease/store_report.sql",
    live_relays: "../lease/live_relays.sql",
    destination_note: "../lease/register_destination.sql",
    lane_holds: "../lease/lane_owners.sql",
    lane_take: "../lease/set_owner.sql",
    leave_lanes: "../lease/release_lanes.sql",
    leave_relay: "../lease/delete_relay.sql",
    paused: "../lease/paused_destinations.sql",
    fetch: "../read/scan_unscheduled.sql",
    fetch_row: "../read/load_row.sql",
    revision: "../read/revision.sql",
    due_by_time: "../read/due_by_time.sql",
    scheduled_by_key: "../read/scheduled_by_key.sql",
    anchor: "../read/highest_position.sql",
    fence: "../settle/check_token.sql",
    settle_processed: "../settle/mark_processed.sql",
    settle_processed_held: "../settle/mark_scheduled_processed.sql",
    settle_delete: "../settle/delete_pending.sql",
    settle_retry: "../settle/schedule_retry.sql",
    settle_dead: "../settle/mark_dead.sql",
    settle_attempts: "../settle/set_attempts.sql",
    upkeep_lease: "../maintenance/acquire_lease.sql",
    purge_scan: "../maintenance/scan_range.sql",
    purge_dead: "../maintenance/delete_dead.sql",
    purge_keys: "../maintenance/purge_keys.sql",
    purge_inbox: "../maintenance/purge_inbox.sql",
    purge_relays: "../maintenance/purge_relays.sql",
    count_ready: "../ops/stats/count_unscheduled.sql",
    count_dead: "../ops/stats/count_dead.sql",
    count_processed: "../ops/stats/count_processed.sql",
    first_ready: "../ops/stats/oldest_unscheduled.sql",
    walk_ready: "../ops/stats/unscheduled_rows.sql",
    walk_waiting: "../ops/stats/scheduled_rows.sql",
    relays: "../ops/stats/relays.sql",
    destinations: "../ops/stats/destinations.sql",
    last_sequence: "../ops/stats/last_sequence.sql",
    info: "../ops/inspect/summary.sql",
    details: "../ops/inspect/details.sql",
    by_id: "../ops/inspect/find_by_id.sql",
    unsettled_ids: "../ops/inspect/pending_and_dead_ids.sql",
    held_before: "../ops/inspect/first_blocker.sql",
    scan_all: "../ops/search/scan_all.sql",
    scan_pending: "../ops/search/scan_pending.sql",
    scan_dead: "../ops/search/scan_dead.sql",
    scan_aggregate: "../ops/search/scan_aggregate.sql",
    scan_idempotency_key: "../ops/search/scan_idempotency_key.sql",
    scan_matches: "../ops/search/filter.sql",
    list_dead: "../ops/dead_letters/list_dead.sql",
    dead_event_type: "../ops/dead_letters/event_type.sql",
    redrive: "../ops/dead_letters/redrive.sql",
    discard: "../ops/dead_letters/discard.sql",
    cancel: "../ops/repair/cancel.sql",
    retry: "../ops/repair/retry.sql",
    replay: "../ops/repair/replay.sql",
    fence_old_relays: "../ops/repair/fence_old_relays.sql",
    destination_names: "../ops/destinations/names.sql",
    destination_pause: "../ops/destinations/set_paused.sql",
}
