//! The column types and roles that an adoption supports. Everything else is refused. `table.sql` lists the kinds of table.

use super::catalog::{Column, Kind};
use super::dialect::{Dialect, fill};
use super::mapping::Columns;
use super::session::{Fault, Name, Session};
use crate::failure::Failure;

/// The types whose bytes or text are their value. SQLite has no others.
const POSTGRES: &str = "text varchar bpchar char name citext enum json jsonb xml bytea uuid ulid bool int2 int4 int8 numeric \
    float4 float8 bit varbit date time timetz timestamp timestamptz interval inet cidr macaddr macaddr8 ltree xid8 pg_lsn";
const MYSQL: &str = "char varchar tinytext text mediumtext longtext enum set json binary varbinary tinyblob blob mediumblob \
    longblob uuid bit tinyint smallint mediumint int bigint decimal float double date time datetime timestamp year inet4 inet6";

const CONVERT: &str = "name a column with the value as text or bytes, such as a stored generated one; docs/migrating.md lists the types";

pub(super) fn check_type(column: &Column, dialect: Dialect) -> Result<(), Failure> {
    let Column { name, type_name, .. } = column;
    let types = match dialect {
        Dialect::Postgres => POSTGRES,
        Dialect::MySql => MYSQL,
        Dialect::Sqlite => return Ok(()),
    };
    match type_name.as_str() {
        _ if types.split(' ').any(|supported| supported == type_name) => Ok(()),
        "oid" => Err(large_objects(name)),
        _ => Err(Failure::bad_input(format!(
            "the column {name:?} has the type {type_name}, which is not supported"
        ))
        .hint(CONVERT)),
    }
}

pub(super) fn check_columns(columns: &Columns, dialect: Dialect) -> Result<(), Failure> {
    if let Some(column) = columns.published().find(|it| dialect == Dialect::MySql && it.type_name == "bit") {
        return Err(Failure::bad_input(format!(
            "the column {:?} has the type bit, which is not supported in a message",
            column.name
        ))
        .hint(CONVERT));
    }
    if let Some(column) = columns.marked().find(|column| column.is_generated) {
        return Err(Failure::bad_input(format!(
            "the column {:?} is generated, so rows cannot be marked as sent",
            column.name
        ))
        .hint("name the column that the old relay sets"));
    }
    match &columns.sent_at {
        Some(column) if !column.is_nullable && columns.status.is_none() => Err(Failure::bad_input(format!(
            "the column {:?} is NOT NULL, so every row would count as sent",
            column.name
        ))
        .hint("pass --status-column, or omit --sent-at-column")),
        _ => Ok(()),
    }
}

/// Refuses a payload column whose values are the ids of large objects, although its type is not `oid`.
pub(super) async fn check_payload(
    session: &mut Session,
    source: &Name,
    payload: &Column,
) -> Result<Result<(), Failure>, Fault> {
    let dialect = session.dialect;
    if dialect != Dialect::Postgres || !matches!(payload.kind, Kind::Text | Kind::Integer) {
        return Ok(Ok(()));
    }
    let values =
        vec![("source", Some(source.qualified(dialect))), ("column", Some(dialect.quote(&payload.name)))];
    let found = session.count(&fill(include_str!("postgres/large_objects.sql"), &values).concat()).await?;
    Ok(if found > 0 { Err(large_objects(&payload.name)) } else { Ok(()) })
}

fn large_objects(name: &str) -> Failure {
    Failure::bad_input(format!(
        "the column {name:?} holds the oid of a large object, so consumers would get that number and not the content"
    ))
    .hint("store the content in a text or bytea column; in Hibernate, remove @Lob")
}
