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
    table_status = "schema/table_status",
    columns = "schema/columns",
    indexes = "table/indexes",
    table_engines = "schema/table_engines",
    applied_migrations = "schema/applied_migrations",
    record_migration = "schema/record_migration",
    find_procedure = "schema/find_procedure",
    procedure_grants = "schema/procedure_grants",
    lane_expression = "schema/lane_expression",
    check_lanes = "schema/check_lanes",
    restore_lanes = "schema/restore_lanes",
    statement_binlog = "maintenance/statement_binlog",
    json_part = "read/rows/json_part",
    dead_letter_unreadable = "read/rows/dead_letter_unreadable",
    lane_counts = "lease/lane_counts",
    owned_lanes = "lease/owned_lanes",
    live_relays = "lease/live_relays",
    registered_destinations = "lease/registered_destinations",
    register_destination = "lease/register_destination",
    create_lane_rows = "lease/create_lane_rows",
    renew = "lease/renew",
    release_lanes = "lease/release_lanes",
    lock_owned_lanes = "lease/lock_owned_lanes",
    free_lanes = "lease/acquire/free_lanes",
    lock_free_lanes = "lease/acquire/lock_free_lanes",
    assert_still_free = "lease/acquire/assert_still_free",
    acquire_lanes = "lease/acquire/acquire_lanes",
    lane_tokens = "lease/acquire/lane_tokens",
    release_all_lanes = "lease/release_all_lanes",
    delete_relay = "lease/delete_relay",
    paused_destinations = "lease/paused_destinations",
    begin_snapshot = "read/rows/begin_snapshot",
    probe_lanes = "read/snapshot/probe_lanes",
    clock = "table/clock",
    any_scheduled = "read/snapshot/any_scheduled",
    lane_revisions = "read/snapshot/lane_revisions",
    ready_entries = "read/snapshot/ready_entries",
    load_rows = "read/rows/load_rows",
    due_by_time = "read/snapshot/due_by_time",
    scheduled_by_key = "read/snapshot/scheduled_by_key",
    key_charsets = "read/snapshot/key_charsets",
    load_payloads = "read/rows/load_payloads",
    repair_created_ts = "read/snapshot/repair_created_ts",
    revisions = "read/revisions",
    pending_entries = "read/pending_entries",
    shared_lanes = "read/shared_lanes",
    last_sequence = "read/last_sequence",
    sequence_reused = "read/sequence_reused",
    open_tables = "read/open_tables",
    sequence_columns = "schema/sequence_columns",
    sequence_batch_end = "schema/sequence_batch_end",
    sequence_backfill = "schema/sequence_backfill",
    fence = "settle/fence",
    current_tokens = "settle/current_tokens",
    begin_attempt = "settle/begin_attempt",
    mark_processed = "settle/mark_processed",
    delete_settled = "settle/delete_settled",
    apply_outcomes = "settle/apply_outcomes",
    acquire_lease = "maintenance/acquire_lease",
    settled_rows = "maintenance/settled_rows",
    delete_expired = "maintenance/delete_expired",
    expired_keys = "maintenance/expired_keys",
    delete_stopped_relays = "maintenance/delete_stopped_relays",
    expired_inbox_entries = "maintenance/expired_inbox_entries",
    search = "ops/search",
    search_bound = "ops/search_bound",
    count_enqueued = "ops/stats/count_enqueued",
    cancel = "ops/repair/cancel",
    retry = "ops/repair/retry",
    replay = "ops/repair/replay",
    delete_processed = "ops/repair/delete_processed",
    fence_old_relays = "ops/repair/fence_old_relays",
    show = "ops/show",
    dead_letters = "ops/dead_letters",
    lock_lanes = "ops/repair/lock_lanes",
    lock_rows = "ops/repair/lock_rows",
    bump_revisions = "table/bump_revisions",
    redrive = "ops/repair/redrive",
    discard = "ops/repair/discard",
    renew_with_report = "lease/renew_with_report",
    count_processed = "ops/stats/count_processed",
    count_ready = "ops/stats/count_ready",
    count_scheduled = "ops/stats/count_scheduled",
    count_dead = "ops/stats/count_dead",
    oldest_due = "ops/stats/oldest_due",
    lanes = "ops/stats/lanes",
    relays = "ops/stats/relays",
    destinations = "ops/destinations",
    set_paused = "ops/set_paused",
    list_partitions = "maintenance/partitions/list_partitions",
    partition_has_pending = "maintenance/partitions/partition_has_pending",
    partition_size = "maintenance/partitions/partition_size",
    delete_keys = "maintenance/delete_keys",
    delete_inbox_entries = "maintenance/delete_inbox_entries",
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
const FRAGMENTS: [(&str, &str); 5] = [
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
            let (before, after) = rest.split_at(at);
            text.push_str(before);
            if let Some(after) = after.strip_prefix('{') {
                let (name, after) = after.split_once('}').unwrap_or((after, ""));
                let suffix = name
                    .strip_prefix("outbox")
                    .unwrap_or_else(|| unreachable!("{{{name}}} is not a known SQL placeholder"));
                text.push_str(&table.qualified(suffix.trim_start_matches('_')));
                rest = after;
            } else {
                let after = &after[1..];
                let end = after.find(|it: char| !it.is_ascii_lowercase() && it != '_');
                let (name, after) = after.split_at(end.unwrap_or(after.len()));
                if name.is_empty() {
                    text.push(':');
                } else {
                    pieces.push(Piece::Text(std::mem::take(&mut text)));
                    pieces.push(Piece::Value(name.to_owned()));
                }
                rest = after;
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
                    let value = values.iter().copied().flatten().find(|(candidate, _)| candidate == name);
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
        for (name, part) in FRAGMENTS {
            let start = format!("{{{name}:");
            while let Some((before, after)) = whole.split_once(&start) {
                let (row, after) = after.split_once('}').unwrap_or((after, ""));
                let part = without_comments(part).replace("{row}", row);
                whole = format!("{before}{part}{after}");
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
    fn every_statement_has_a_comment_and_is_filled_in() {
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
    fn names_and_values_are_not_parsed_as_placeholders() {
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
