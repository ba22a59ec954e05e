//! Converts an outbox that is ordered by `created_at` to one that is ordered by a sequence.
//!
//! `AUTO_INCREMENT` alone would number the rows by id, which can reorder a key. So existing rows first get their
//! `created_at` in microseconds as their number, and the server continues from the highest.

use posthaste::{Error, ErrorKind};
use uuid::Uuid;

use crate::connection::{Session, get, get_uuid};
use crate::error::Failure;
use crate::schema::layout::{COLUMN_COMMENT, NEW_ID, SEQUENCE_INDEXES};
use crate::table::value::{limit, uuid};
use crate::table::{Order, RELOAD_INTERVAL, Table, statements};

/// The number of rows that one transaction numbers.
const BATCH_SIZE: usize = 2_000;

statements! { struct Sql { affected_columns, sequence_batch_end, sequence_backfill } }

/// Returns `false` if the outbox has a sequence already. An interrupted conversion leaves an unused column.
pub(super) async fn add(table: &Table, session: &mut Session) -> Result<bool, Failure> {
    session.query(&format!("LOCK TABLES {} WRITE", table.name)).await?;
    let converted = convert(table, session).await;
    // Closing the connection unlocks the table too, but a moment later.
    let _ = session.query("UNLOCK TABLES").await;
    if matches!(converted, Ok(true)) {
        // Running relays use the sequence by the time this returns.
        tokio::time::sleep(RELOAD_INTERVAL).await;
    }
    converted
}

async fn convert(table: &Table, session: &mut Session) -> Result<bool, Failure> {
    if Order::decode(&session.rows(&table.indexes_sql()).await?) == Order::Sequence {
        return Ok(false);
    }
    let sql = Sql::new(&table.name);
    let name = &table.name;
    let columns = session.rows(&sql.affected_columns.bind(&table.catalog_name(""))).await?;
    let mut has_column = false;
    let mut needs_default = false;
    for column in &columns {
        match get::<String>(column, "name")?.as_str() {
            "id" => needs_default = !get::<bool>(column, "has_default")?,
            // An interrupted conversion has left it.
            "seq" if get::<String>(column, "comment")? == COLUMN_COMMENT => has_column = true,
            other => {
                let text = format!(
                    "adding sequence: it needs the name `seq` and the table's only AUTO_INCREMENT column, but {name} \
                     has a column `{other}` of its own; change or drop that column"
                );
                return Err(Error::new(ErrorKind::ForeignTable, text).into());
            }
        }
    }
    tracing::warn!(table = %table.name, "adding a sequence; producers and relays wait until the table is copied");
    if session.server().is_mariadb {
        // A row may have been stored with invalid JSON.
        session.query("SET SESSION check_constraint_checks = 0").await?;
    }
    if !has_column {
        session
            .query(&format!("ALTER TABLE {name} ADD COLUMN seq BIGINT NULL COMMENT '{COLUMN_COMMENT}'"))
            .await?;
    }
    number_rows(&sql, session).await?;
    let mut changes = vec![
        "MODIFY seq BIGINT NOT NULL AUTO_INCREMENT".to_owned(),
        "DROP INDEX posthaste_ready, DROP INDEX posthaste_held".to_owned(),
    ];
    changes.extend(SEQUENCE_INDEXES.map(|(name, columns)| format!("ADD INDEX {name} ({columns})")));
    changes.extend(needs_default.then(|| format!("MODIFY id BINARY(16) NOT NULL DEFAULT {NEW_ID}")));
    session.query(&format!("ALTER TABLE {} {}", table.name, changes.join(", "))).await?;
    Ok(true)
}

async fn number_rows(sql: &Sql, session: &mut Session) -> Result<(), Failure> {
    let mut low = Uuid::nil();
    while low != Uuid::max() {
        let batch_end = sql.sequence_batch_end.bind(&[("low", uuid(low)), ("offset", limit(BATCH_SIZE))]);
        let high =
            session.rows(&batch_end).await?.first().map_or(Ok(Uuid::max()), |row| get_uuid(row, "id"))?;
        session.query(&sql.sequence_backfill.bind(&[("low", uuid(low)), ("high", uuid(high))])).await?;
        low = high;
    }
    Ok(())
}
