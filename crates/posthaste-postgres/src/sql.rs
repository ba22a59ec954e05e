//! The statements, with the table's names filled in.

use posthaste::dialect::PostgresTable as TableName;

macro_rules! statements {
    ($($name:ident),* $(,)?) => {
        /// Every statement of this crate, for one table.
        #[derive(Debug)]
        pub(crate) struct Sql {
            $(pub(crate) $name: String,)*
        }

        impl Sql {
            pub(crate) fn new(table: &TableName) -> Self {
                Self { $($name: fill(table, include_str!(concat!("sql/", stringify!($name), ".sql"))),)* }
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
    version, migrations, check_lanes, restore, row_security, sequence_lag, still_pending, wake_missing,
    lease_renew, lease_report, live_relays, end_backoff, count_processed,
    lease_know, lease_held, lease_give_back, lease_free, lease_take, lease_lanes, leave_lanes, leave_relay,
    fetch, fetch_due, due_by_time, scheduled_by_key, payloads, given_out, holders, begin_attempt, settle, settle_processed, settle_delete, mark_places, delete_places,
    paused, lock_wake, set_idle, set_wake,
    upkeep_lease, purge_processed, purge_dead, purge_keys, purge_relays, purge_inbox,
    edge_all, edge_aggregate, edge_dead, edge_pending, newest_sequence, change_state, delete_processed,
    scan_all, scan_aggregate, scan_dead, scan_pending, scan_ids, scan_idempotency_key, bitmap_ready, bitmap_pending,
    show, dead, redrive, discard, stats, relays, destinations, set_paused,
    partitions_wanted, partitions_missed, partition_full, partitions_found,
    index_state, index_targets,
}

/// Parts that several statements share, by their placeholder: `{wanted:l}` is `wanted.sql` for the row `l`.
const PARTS: &[(&str, &str)] = &[
    ("lanes_missing", include_str!("sql/lanes_missing.sql")),
    ("lane_count", include_str!("sql/lane_count.sql")),
    ("looks", include_str!("sql/looks.sql")),
    ("marks", include_str!("sql/marks.sql")),
    ("ready", include_str!("sql/ready.sql")),
    ("index_size", include_str!("sql/index_size.sql")),
    ("place", include_str!("sql/place.sql")),
    ("at_places", include_str!("sql/at_places.sql")),
    ("wanted", include_str!("sql/wanted.sql")),
    ("entry", include_str!("sql/entry.sql")),
    ("matches", include_str!("sql/matches.sql")),
    ("info", include_str!("sql/info.sql")),
    ("stretch", include_str!("sql/stretch.sql")),
    ("in_the_way", include_str!("sql/in_the_way.sql")),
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
