//! The statements, with the table's names filled in.

use posthaste::dialect::PostgresTable as TableName;

macro_rules! statements {
    ($($name:ident = $path:literal),* $(,)?) => {
        /// Every statement of this crate, for one table.
        #[derive(Debug)]
        pub(crate) struct Sql {
            $(pub(crate) $name: String,)*
        }

        impl Sql {
            pub(crate) fn new(table: &TableName) -> Self {
                Self { $($name: fill(table, include_str!($path)),)* }
            }

            /// The statements with their names, for tests that look at all of them.
            #[cfg(test)]
            pub(crate) fn all(&self) -> Vec<(&'static str, &str)> {
                vec![$((stringify!($name), self.$name.as_str())),*]
            }
        }
    };
}

statements! {
    version = "../schema/schema_state.sql",
    migrations = "../schema/history.sql",
    check_lanes = "../schema/check_lanes.sql",
    restore = "../schema/restore.sql",
    row_security = "../schema/row_security.sql",
    sequence_lag = "../schema/sequence_lag.sql",
    still_pending = "../settle/still_pending.sql",
    wake_missing = "../schema/wake_missing.sql",
    lease_renew = "../lease/renew.sql",
    lease_report = "../lease/renew_with_report.sql",
    live_relays = "../lease/live_relays.sql",
    end_backoff = "../ops/repair/end_backoff.sql",
    count_processed = "../ops/stats/count_processed.sql",
    lease_know = "../lease/register_destinations.sql",
    lease_held = "../lease/lock_held_lanes.sql",
    lease_give_back = "../lease/release_lanes.sql",
    lease_free = "../lease/lock_free_lanes.sql",
    lease_take = "../lease/acquire_lanes.sql",
    lease_lanes = "../lease/held_lanes.sql",
    leave_lanes = "../lease/release_all_lanes.sql",
    leave_relay = "../lease/delete_relay.sql",
    fetch = "../read/fetch.sql",
    fetch_due = "../read/fetch_due.sql",
    due_by_time = "../read/due_by_time.sql",
    scheduled_by_key = "../read/scheduled_by_key.sql",
    payloads = "../read/payloads.sql",
    last_issued = "../schema/last_issued.sql",
    holders = "../read/lock_holders.sql",
    begin_attempt = "../settle/begin_attempt.sql",
    settle = "../settle/settle.sql",
    settle_processed = "../settle/settle_processed.sql",
    settle_delete = "../settle/settle_delete.sql",
    mark_places = "../settle/mark_by_ctid.sql",
    delete_places = "../settle/delete_by_ctid.sql",
    paused = "../lease/paused_destinations.sql",
    lock_wake = "../wake/lock_flag.sql",
    set_idle = "../wake/set_relay_idle.sql",
    set_wake = "../wake/update_flag.sql",
    upkeep_lease = "../maintenance/acquire_lease.sql",
    purge_processed = "../maintenance/purge_processed.sql",
    purge_dead = "../ops/repair/purge_dead.sql",
    purge_keys = "../maintenance/purge_keys.sql",
    purge_relays = "../maintenance/purge_relays.sql",
    purge_inbox = "../maintenance/purge_inbox.sql",
    edge_all = "../ops/search/edge_all.sql",
    edge_aggregate = "../ops/search/edge_aggregate.sql",
    edge_dead = "../ops/search/edge_dead.sql",
    edge_pending = "../ops/search/edge_pending.sql",
    newest_sequence = "../ops/stats/newest_sequence.sql",
    change_state = "../ops/repair/change_state.sql",
    delete_processed = "../ops/repair/delete_processed.sql",
    scan_all = "../ops/search/scan_all.sql",
    scan_aggregate = "../ops/search/scan_aggregate.sql",
    scan_dead = "../ops/search/scan_dead.sql",
    scan_pending = "../ops/search/scan_pending.sql",
    scan_ids = "../ops/search/scan_ids.sql",
    scan_idempotency_key = "../ops/search/scan_idempotency_key.sql",
    bitmap_ready = "../ops/stats/bitmap_ready.sql",
    bitmap_pending = "../ops/search/bitmap_pending.sql",
    show = "../ops/inspect/show.sql",
    dead = "../ops/dead_letters/dead_page.sql",
    redrive = "../ops/repair/redrive.sql",
    discard = "../ops/repair/discard.sql",
    stats = "../ops/stats/stats.sql",
    relays = "../ops/stats/relays.sql",
    destinations = "../ops/stats/destinations.sql",
    set_paused = "../ops/destinations/set_paused.sql",
    partitions_wanted = "../maintenance/partitions/upcoming_periods.sql",
    partitions_missed = "../maintenance/partitions/missed_period.sql",
    partition_full = "../maintenance/partitions/split_point.sql",
    partitions_found = "../maintenance/partitions/list_partitions.sql",
    index_state = "../schema/additions/index_state.sql",
    index_targets = "../schema/additions/index_targets.sql",
}

/// Parts that several statements share, by their placeholder: `{wanted:l}` is `wanted.sql` for the row `l`.
const PARTS: &[(&str, &str)] = &[
    ("lanes_missing", include_str!("lanes_missing.sql")),
    ("lane_count", include_str!("lane_count.sql")),
    ("looks", include_str!("../read/schedule_checks.sql")),
    ("marks", include_str!("../read/metadata_rows.sql")),
    ("ready", include_str!("../read/ready_rows.sql")),
    ("index_size", include_str!("../read/index_size.sql")),
    ("place", include_str!("../read/row_ctid.sql")),
    ("at_places", include_str!("../settle/matches_ctids.sql")),
    ("wanted", include_str!("../read/is_wanted.sql")),
    ("entry", include_str!("../ops/search/entry_columns.sql")),
    ("matches", include_str!("../ops/search/scan_filter.sql")),
    ("info", include_str!("info_columns.sql")),
    ("stretch", include_str!("../maintenance/partitions/period_columns.sql")),
    ("in_the_way", include_str!("../lease/lane_conflict.sql")),
];

fn fill(table: &TableName, template: &str) -> String {
    let mut whole = template.to_owned();
    for (name, part) in PARTS {
        let start = format!("{{{name}:");
        while let Some((before, behind)) = whole.split_once(&start) {
            let (row, behind) = behind.split_once('}').unwrap_or((behind, ""));
            let part: Vec<_> = part.lines().filter(|line| !line.starts_with("--")).collect();
            whole = format!("{before}{}{behind}", part.join("\n").replace("{row}", row));
        }
    }
    table.fill(&whole, 0)
}

/// A dollar-quoting delimiter that does not occur in `text`.
pub(crate) fn dollar_quote(tag: &str, text: &str) -> String {
    let mut delimiter = format!("${tag}$");
    while text.contains(&delimiter) {
        delimiter.insert(1, '_');
    }
    delimiter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_statement_is_filled_in() {
        let table = TableName::parse("app.events").unwrap();
        for (name, sql) in Sql::new(&table).all() {
            assert!(!sql.contains(['{', '}']), "{name} has a placeholder left: {sql}");
            assert!(!sql.is_empty() && !sql.contains("--"), "{name} is sent without its comments: {sql}");
        }
    }
}
