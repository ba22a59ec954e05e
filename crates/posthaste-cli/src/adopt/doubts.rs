//! Warnings about what a supported table leaves uncertain.

use super::catalog::{Column, Kind, Table};
use super::dialect::{Dialect, Values, fill};
use super::expressions::Expressions;
use super::mapping::Columns;
use super::session::{Fault, Session};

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
pub(super) fn debezium(columns: &Columns, dialect: Dialect) -> Vec<String> {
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
