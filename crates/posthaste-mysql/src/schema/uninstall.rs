//! The script that removes Posthaste from a database. It drops an outbox that Posthaste created, and only the additions
//! to an adopted table. It is printed without a connection, so the server decides which case applies.

use posthaste::dialect::MySqlTable;

use crate::schema::additions;
use crate::schema::layout::{self, RUN_CHANGE, script_literal};

/// The lane table comes last, because it shows a repeated run that the others belong to Posthaste.
const SIDE_TABLES: [&str; 6] = ["relay", "destination", "key", "inbox", "migrations", "lane"];

pub(crate) fn script(table: &MySqlTable) -> String {
    let mut parts = include_str!("uninstall.sql").split('{');
    let mut sql = parts.next().unwrap_or_default().to_owned();
    for (placeholder, rest) in parts.filter_map(|part| part.split_once('}')) {
        sql += &expand(table, placeholder);
        sql += rest;
    }
    sql
}

fn expand(table: &MySqlTable, placeholder: &str) -> String {
    let (form, object) = placeholder.split_once("outbox").unwrap_or((placeholder, ""));
    let suffix = object.trim_start_matches('_');
    match form {
        "" => table.qualified(suffix),
        "text:" => script_literal(&table.qualified(suffix)),
        "name:" => script_literal(&table.derived(suffix)),
        "is:" => layout::catalog_condition(table, suffix),
        "database" => layout::catalog_database(table),
        "columns" => literals(layout::added_columns()),
        "indexes" => {
            literals(["posthaste_ready", "posthaste_held"].into_iter().chain(additions::index_names()))
        }
        "side_names" => literals(SIDE_TABLES.map(|suffix| table.derived(suffix))),
        "drop_side_tables" => {
            let names = SIDE_TABLES.map(|suffix| table.qualified(suffix)).join(", ");
            script_literal(&format!("DROP TABLE IF EXISTS {names}"))
        }
        "run" => RUN_CHANGE.to_owned(),
        other => unreachable!("{{{other}}} is not a known SQL placeholder"),
    }
}

fn literals(values: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    values.into_iter().map(|value| script_literal(value.as_ref())).collect::<Vec<_>>().join(", ")
}
