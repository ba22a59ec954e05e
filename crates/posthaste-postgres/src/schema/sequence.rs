//! The sequence that assigns positions. It can lag behind its table, as after logical replication, which does not copy
//! sequences.

use std::sync::Arc;

use posthaste::dialect::literal;
use posthaste::{Error, Finding};
use tokio_postgres::types::Type;

use crate::connection::Purpose;
use crate::table::{Table, statements};

statements! { last_issued, sequence_lag }

/// What the catalog says about a sequence.
pub(crate) struct SequenceSettings {
    /// Qualified and quoted.
    pub(crate) name: String,
    pub(crate) is_readable: bool,
    is_unordered: bool,
}

impl SequenceSettings {
    /// An error if the sequence does not issue its values in ascending order.
    pub(crate) fn check_order(&self) -> Option<Finding> {
        let name = &self.name;
        let message = format!("{name} caches values or counts down, which breaks the order within a key");
        let fix = format!("run `ALTER SEQUENCE {name} CACHE 1 INCREMENT 1`");
        self.is_unordered.then(|| Finding::error("sequence", message, fix))
    }
}

pub(crate) struct Sequence {
    table: Arc<Table>,
    sql: Sql,
}

impl Sequence {
    pub(crate) fn new(table: Arc<Table>) -> Self {
        Self { sql: Sql::new(table.name()), table }
    }

    /// The statement that reads the last issued position. Its parameter is the table's name.
    pub(crate) fn last_issued_sql(&self) -> &str {
        &self.sql.last_issued
    }

    pub(crate) async fn settings(&self) -> Result<SequenceSettings, Error> {
        let schema = self.table.name().schema();
        let name = self.table.name().derived("");
        let params = [(&schema as _, Type::TEXT), (&name as _, Type::TEXT)];
        let sql = include_str!("sequence_settings.sql");
        let row = self.table.query_one(Purpose::Other, "checking the sequence", sql, &params).await?;
        Ok(SequenceSettings {
            name: row.get("name"),
            is_readable: row.get("is_readable"),
            is_unordered: row.get("is_unordered"),
        })
    }

    /// A warning if the sequence lags behind the table.
    pub(crate) async fn check_lag(&self) -> Result<Option<Finding>, Error> {
        let operation = "checking the sequence";
        let rows = self.table.query(Purpose::Other, operation, &self.sql.sequence_lag, &[]).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let name: &str = row.get("name");
        let highest: i64 = row.get("highest");
        // Only the sequence itself shows its value between a restart and its first use.
        let sql = format!("SELECT last_value - (NOT is_called)::integer FROM {name}");
        let issued: i64 = self.table.query_one(Purpose::Other, operation, &sql, &[]).await?.get(0);
        Ok((issued < highest)
            .then(|| self.lag_warning(&format!("it is at {issued}, and a message has seq {highest}"))))
    }

    /// Describes a lag and its fix.
    pub(crate) fn lag_warning(&self, evidence: &str) -> Finding {
        let table = self.table.name().qualified("");
        let message = format!(
            "the sequence of {table} fell behind the table ({evidence}), so new messages can overtake older ones of \
             their key"
        );
        let fix = format!(
            "run `SELECT setval(pg_get_serial_sequence({}, 'seq'), max(seq)) FROM {table}`",
            literal(&table)
        );
        Finding::error("sequence", message, fix)
    }
}
