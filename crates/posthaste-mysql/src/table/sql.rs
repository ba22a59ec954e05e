//! The statements, and how values get into them.
//!
//! MySQL has no arrays, and a prepared statement costs a round trip of its own and cannot be sent together with others. So
//! values are bound here: each is written as a number, as a hexadecimal literal, or as a list of these (see `value.rs`). No
//! setting of the session changes how they are read, and nothing in a value can end it.

use crate::table::value::Literal;
use posthaste::dialect::MySqlTable;

macro_rules! statements {
    ($($name:ident = $path:literal),* $(,)?) => {
        /// Every statement of this crate, for one table.
        #[derive(Debug)]
        pub(crate) struct Sql {
            $(pub(crate) $name: Statement,)*
        }

        impl Sql {
            pub(crate) fn new(table: &MySqlTable) -> Self {
                Self {
                    $($name: Statement::new(table, include_str!(concat!("../", $path, ".sql"))),)*
                }
            }

            /// The statements with their names, for tests that look at all of them.
            #[cfg(test)]
            pub(crate) fn all(&self) -> Vec<(&'static str, &Statement)> {
                vec![$((stringify!($name), &self.$name)),*]
            }
        }
    };
}

statements! {
    table_found = "schema/table_status",
    columns_found = "schema/columns",
    indexes_found = "table/indexes",
    tables_found = "schema/table_engines",
    migrations = "schema/applied_migrations",
    note_migration = "schema/record_migration",
    enqueue_procedure_found = "schema/find_procedure",
    enqueue_procedure_grants = "schema/procedure_grants",
    lane_expression = "schema/lane_expression",
    check_lanes = "schema/check_lanes",
    restore_lanes = "schema/restore_lanes",
    statement_binlog = "maintenance/statement_binlog",
    json_part = "read/rows/json_part",
    json_unreadable = "read/rows/dead_letter_unreadable",
    lease_look = "lease/lane_counts",
    lease_own = "lease/owned_lanes",
    lease_live = "lease/live_relays",
    lease_known = "lease/registered_destinations",
    lease_know = "lease/register_destination",
    lease_make = "lease/create_lane_rows",
    lease_renew = "lease/renew",
    lease_give_back = "lease/release_lanes",
    lease_held = "lease/lock_owned_lanes",
    lease_free = "lease/acquire/free_lanes",
    lease_lock = "lease/acquire/lock_free_lanes",
    lease_still_free = "lease/acquire/assert_still_free",
    lease_take = "lease/acquire/acquire_lanes",
    lease_lanes = "lease/acquire/lane_tokens",
    leave_lanes = "lease/release_all_lanes",
    leave_relay = "lease/delete_relay",
    paused = "lease/paused_destinations",
    begin_read = "read/rows/begin_snapshot",
    probe = "read/snapshot/probe_lanes",
    clock = "table/clock",
    any_scheduled = "read/snapshot/any_scheduled",
    read_lanes = "read/snapshot/lane_revisions",
    places = "read/snapshot/ready_entries",
    rows = "read/rows/load_rows",
    due_by_time = "read/snapshot/due_by_time",
    scheduled_by_key = "read/snapshot/scheduled_by_key",
    key_charsets = "read/snapshot/key_charsets",
    payloads = "read/rows/load_payloads",
    put_right = "read/snapshot/repair_created_ts",
    revisions = "read/revisions",
    walk = "read/pending_entries",
    shared_lanes = "read/shared_lanes",
    last_sequence = "read/last_sequence",
    sequence_reused = "read/sequence_reused",
    open_tables = "read/open_tables",
    sequence_columns = "schema/sequence_columns",
    sequence_edge = "schema/sequence_batch_end",
    sequence_fill = "schema/sequence_backfill",
    fence = "settle/fence",
    held = "settle/current_tokens",
    begin_attempt = "settle/begin_attempt",
    settle_processed = "settle/mark_processed",
    settle_delete = "settle/delete_settled",
    settle = "settle/apply_outcomes",
    upkeep_lease = "maintenance/acquire_lease",
    purge_look = "maintenance/settled_rows",
    purge_delete = "maintenance/delete_expired",
    purge_keys = "maintenance/expired_keys",
    purge_relays = "maintenance/delete_stopped_relays",
    purge_inbox = "maintenance/expired_inbox_entries",
    scan = "ops/search",
    scan_edge = "ops/search_bound",
    count_enqueued = "ops/stats/count_enqueued",
    cancel = "ops/repair/cancel",
    retry = "ops/repair/retry",
    replay = "ops/repair/replay",
    delete_processed = "ops/repair/delete_processed",
    fence_old_relays = "ops/repair/fence_old_relays",
    show = "ops/show",
    dead = "ops/dead_letters",
    mend_lock_lanes = "ops/repair/lock_lanes",
    mend_lock_rows = "ops/repair/lock_rows",
    mend_revise = "table/bump_revisions",
    redrive = "ops/repair/redrive",
    discard = "ops/repair/discard",
    lease_report = "lease/renew_with_report",
    count_processed = "ops/stats/count_processed",
    stats_ready = "ops/stats/count_ready",
    stats_held = "ops/stats/count_scheduled",
    stats_dead = "ops/stats/count_dead",
    stats_oldest_due = "ops/stats/oldest_due",
    stats_lanes = "ops/stats/lanes",
    relays = "ops/stats/relays",
    destinations = "ops/destinations",
    set_paused = "ops/set_paused",
    partitions_found = "maintenance/partitions/list_partitions",
    partition_has_pending = "maintenance/partitions/partition_has_pending",
    partition_size = "maintenance/partitions/partition_size",
    forget_keys = "maintenance/delete_keys",
    forget_seen = "maintenance/delete_inbox_entries",
}

/// A statement with the table's names filled in, and places for values.
#[derive(Debug)]
pub(crate) struct Statement(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Text(String),
    Value(String),
}

/// Parts that several statements share, by their placeholder: `{blocker:t}` is `blocker.sql` for the row `t`.
const PARTS: [(&str, &str); 5] = [
    ("entry", include_str!("fragments/entry.sql")),
    ("blocker", include_str!("fragments/blocker.sql")),
    ("has_scheduled", include_str!("fragments/has_scheduled.sql")),
    ("info", include_str!("fragments/info.sql")),
    ("record", include_str!("fragments/record.sql")),
];

impl Statement {
    /// Takes a template. Comment lines are left out; `{outbox}` and `{outbox_<suffix>}` stand for a table, `:name` for a
    /// value.
    pub(crate) fn new(table: &MySqlTable, template: &str) -> Self {
        let mut pieces = Vec::new();
        let mut text = String::new();
        let template = with_parts(&without_comments(template));
        let mut rest = template.as_str();
        while let Some(at) = rest.find(['{', ':']) {
            let (before, behind) = rest.split_at(at);
            text.push_str(before);
            if let Some(behind) = behind.strip_prefix('{') {
                let (name, behind) = behind.split_once('}').unwrap_or((behind, ""));
                let suffix = name
                    .strip_prefix("outbox")
                    .unwrap_or_else(|| unreachable!("{{{name}}} is not a known SQL placeholder"));
                text.push_str(&table.qualified(suffix.trim_start_matches('_')));
                rest = behind;
            } else {
                let behind = &behind[1..];
                let end = behind.find(|it: char| !it.is_ascii_lowercase() && it != '_');
                let (name, behind) = behind.split_at(end.unwrap_or(behind.len()));
                if name.is_empty() {
                    text.push(':');
                } else {
                    pieces.push(Piece::Text(std::mem::take(&mut text)));
                    pieces.push(Piece::Value(name.to_owned()));
                }
                rest = behind;
            }
        }
        text.push_str(rest);
        pieces.push(Piece::Text(text));
        Self(pieces)
    }

    /// The statement with its values. A value may occur more than once.
    ///
    /// # Panics
    /// Where a value is missing: a fault of this crate, which each use of the statement would show.
    pub(crate) fn bind(&self, values: &[(&str, Literal)]) -> String {
        self.bind_all(&[values])
    }

    /// Like [`bind`](Self::bind), with several lists of values.
    pub(crate) fn bind_all(&self, values: &[&[(&str, Literal)]]) -> String {
        let mut sql = String::new();
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => sql.push_str(text),
                Piece::Value(name) => {
                    let value = values.iter().copied().flatten().find(|(given, _)| given == name);
                    let value = value.unwrap_or_else(|| unreachable!("the value :{name} is missing"));
                    sql.push_str(value.1.as_sql());
                }
            }
        }
        sql
    }

    /// A statement without values.
    pub(crate) fn text(&self) -> String {
        self.bind(&[])
    }
}

fn without_comments(template: &str) -> String {
    let is_code = |line: &&str| !line.trim_start().starts_with("--") && !line.is_empty();
    template.lines().filter(is_code).collect::<Vec<_>>().join("\n")
}

fn with_parts(template: &str) -> String {
    let mut whole = template.to_owned();
    for _ in 0..2 {
        for (name, part) in PARTS {
            let start = format!("{{{name}:");
            while let Some((before, behind)) = whole.split_once(&start) {
                let (row, behind) = behind.split_once('}').unwrap_or((behind, ""));
                let part = without_comments(part).replace("{row}", row);
                whole = format!("{before}{part}{behind}");
            }
        }
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::value::{int, text};

    #[test]
    fn every_statement_is_filled_in_and_says_why() {
        let table = MySqlTable::parse("app.events").unwrap();
        for (name, statement) in Sql::new(&table).all() {
            for piece in &statement.0 {
                if let Piece::Text(text) = piece {
                    assert!(!text.contains(['{', '}', ':']), "{name} has a placeholder left: {text}");
                    assert!(!text.contains("--"), "{name} is sent without its comments: {text}");
                }
            }
        }
    }

    #[test]
    fn neither_names_nor_values_are_taken_for_placeholders() {
        let table = MySqlTable::parse("a:b{outbox}").unwrap();
        let statement =
            Statement::new(&table, "-- why :not\nSELECT :x, :y FROM {outbox}, {outbox_key} -- end");
        let sql = statement.bind(&[("x", text(":y ' \\ {outbox}")), ("y", int(-7))]);
        let hex = "3A792027205C207B6F7574626F787D";
        let expected =
            format!("SELECT _utf8mb4 X'{hex}', -7 FROM `a:b{{outbox}}`, `a:b{{outbox}}_key` -- end");
        assert_eq!(sql, expected);
    }
}
