//! Warnings about what a supported table leaves uncertain.

use super::catalog::{Column, Kind, Table};
use super::expressions::Expressions;
use super::mapping::{Columns, Layout, Mapping};
use super::visibility::sees_triggers;
use crate::database::dialect::{Dialect, Values, fill};
use crate::database::session::{Fault, Name, Session};

/// The warnings about the options and the user, which apply whatever rows the table has.
pub(super) async fn setup(
    session: &mut Session,
    source: &Name,
    table: &Table,
    mapping: &Mapping,
    columns: &Columns,
) -> Result<Vec<String>, Fault> {
    let mut warnings = Vec::new();
    if mapping.layout == Some(Layout::Debezium) {
        warnings.extend(debezium(columns, session.dialect));
    }
    if columns.aggregate_id.is_none() && mapping.aggregate_id_column.is_none() {
        warnings.push(missing_key(source, table, columns, session.dialect));
    }
    if let Some(default) = columns.default_status()
        && columns.status.as_ref().is_some_and(|status| status.sent.iter().any(|sent| sent == default))
    {
        warnings.push(format!(
            "the default status {default} is a --sent-value, so rows that get it are not published"
        ));
    }
    if !sees_triggers(session, source).await? {
        warnings.push(format!(
            "this user cannot see the triggers of {source}, so one that already forwards its rows would be overlooked; \
             grant it TRIGGER"
        ));
    }
    Ok(warnings)
}

/// The warning that messages get no ordering key, with a statement that derives one from the JSON in another column.
fn missing_key(source: &Name, table: &Table, columns: &Columns, dialect: Dialect) -> String {
    let problem = "no --key-column is given, so the messages have no order, and those of one entity can overtake each \
                   other; name the column that identifies the entity, or pass --key-column '' if order does not matter";
    let headers = columns.headers.as_ref().or_else(|| table.column("headers"));
    let holder = headers.or(columns.payload.as_ref());
    let Some(holder) = holder else { return problem.to_owned() };

    let parser =
        Name { schema: source.schema.clone(), table: "ordering_key_json".to_owned() }.qualified(dialect);
    let needs_parser = dialect == Dialect::Postgres && holder.kind != Kind::Json;
    let preparation = if needs_parser { create_parser(&parser, holder) } else { String::new() };
    format!(
        "{problem}. If the key is in JSON, pass --key-column ordering_key after you have run this with its name in \
         place of KEY (see docs/migrating.md): {preparation}ALTER TABLE {} ADD COLUMN ordering_key {}",
        source.qualified(dialect),
        derived_key(holder, dialect, &parser)
    )
}

/// Creates a function that parses a column as JSON. Before PostgreSQL 16, only a function can guard that cast.
fn create_parser(name: &str, column: &Column) -> String {
    let (argument, text) =
        if column.kind == Kind::Binary { ("bytea", "convert_from($1, 'UTF8')") } else { ("text", "$1") };
    format!(
        "CREATE OR REPLACE FUNCTION {name}({argument}) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS \
         $$BEGIN RETURN {text}::jsonb; EXCEPTION WHEN others THEN RETURN NULL; END$$; "
    )
}

/// The definition of a generated column with the member `KEY` of a JSON object. A value that is not JSON gives NULL, so
/// it fails no INSERT.
fn derived_key(column: &Column, dialect: Dialect, parser: &str) -> String {
    let name = dialect.quote(&column.name);
    match (dialect, column.kind) {
        (Dialect::Postgres, Kind::Json) => format!("text GENERATED ALWAYS AS ({name} ->> 'KEY') STORED"),
        (Dialect::Postgres, _) => format!("text GENERATED ALWAYS AS ({parser}({name}) ->> 'KEY') STORED"),
        (Dialect::MySql, _) => {
            let text = format!("CONVERT({name} USING utf8mb4)");
            let member = format!(r#"NULLIF(JSON_UNQUOTE(JSON_EXTRACT({text}, '$."KEY"')), 'null')"#);
            format!(
                "LONGTEXT CHARACTER SET utf8mb4 GENERATED ALWAYS AS (IF(JSON_VALID({text}), {member}, NULL)) STORED"
            )
        }
        (Dialect::Sqlite, _) => {
            let text = format!("CAST({name} AS TEXT)");
            let member = format!(r#"json_extract({text}, '$."KEY"')"#);
            format!("TEXT GENERATED ALWAYS AS (CASE WHEN json_valid({text}) THEN {member} END) VIRTUAL")
        }
    }
}

/// A warning if the table does not tell the order of the rows of a key in the backlog.
pub(super) async fn order(
    session: &mut Session,
    table: &Table,
    row: &Expressions<'_>,
    values: &Values,
) -> Result<Option<String>, Fault> {
    let Columns { key, order, created_at, aggregate_type, aggregate_id, .. } = row.columns;
    let Some(aggregate_id) = aggregate_id.as_ref().filter(|_| !key.is_serial) else { return Ok(None) };
    let sorted_by = order.as_ref().or(created_at.as_ref().filter(|_| key.kind != Kind::Integer));
    let reason = match sorted_by {
        Some(column) => format!("have the same {:?}", column.name),
        None if key.kind == Kind::Integer => {
            format!("are sorted by {:?}, which the database does not generate", key.name)
        }
        None => return Ok(None),
    };
    let group: Vec<_> =
        aggregate_type.iter().chain([aggregate_id]).chain(sorted_by).map(|it| row.text(it)).collect();
    let own = [("group", Some(group.join(", "))), ("aggregate_id", Some(row.text(aggregate_id)))];
    let ties = "SELECT 1 FROM {source} AS NEW WHERE {backlog} AND {aggregate_id} <> '' \
                GROUP BY {group} HAVING count(*) > 1 LIMIT 1";
    if session.count(&fill(ties, &[&own[..], values].concat()).concat()).await? == 0 {
        return Ok(None);
    }
    let serial = table.columns.iter().find(|column| column.is_serial);
    let column = serial.map_or("with a column that counts up".to_owned(), |it| row.dialect.quote(&it.name));
    Ok(Some(format!(
        "rows of one key in the backlog {reason}, so their order is unknown; pass --order-column {column}, or let the \
         old relay publish the backlog first"
    )))
}

/// Warnings about the columns that Debezium encodes differently than the Kafka preset.
fn debezium(columns: &Columns, dialect: Dialect) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(key) = &columns.aggregate_id {
        let name = &key.name;
        let type_name = &key.type_name;
        let difference = match key.kind {
            Kind::Text if !key.is_nullable => None,
            Kind::Text => Some(("may be NULL".to_owned(), "key_format=json_schema")),
            _ if ["uuid", "enum"].contains(&type_name.as_str()) => {
                Some((format!("has the type {type_name}"), "key_format=json_schema"))
            }
            Kind::Integer => Some((format!("has the type {type_name}"), "key_format=json or json_schema")),
            _ => Some((format!("has the type {type_name}"), "any key_format")),
        };
        warnings.extend(difference.map(|(difference, formats)| {
            format!(
                "the key column {name:?} {difference}, so with {formats} the Kafka preset encodes keys differently than \
                 Debezium, and they can move to other partitions; see docs/kafka.md"
            )
        }));
    }
    let is_binary = |(_, column): &&(String, Column)| column.kind == Kind::Binary;
    for (header, column) in
        columns.named_headers.iter().filter(is_binary).filter(|_| dialect != Dialect::Sqlite)
    {
        warnings.push(format!(
            "the column {:?} is binary, so Debezium sends the header {header:?} in Base64, and Posthaste as a UUID or \
             hexadecimal digits; consumers do not recognize a row that both publish",
            column.name
        ));
    }
    warnings
}
