//! SQL dialect and paging support shared by the store crates.
//!
//! **Audience:** Posthaste's own crates. These items remain compatible, but neither applications nor other stores need
//! them.

pub mod checks;
#[doc(hidden)]
pub mod growth;

pub use crate::headers::{headers_from_json, key_from_bytes};
pub use crate::outbox::{
    MySqlTable, PostgresTable, SQLITE_SCHEMA, SqliteTable, literal, mysql_breaks_connection, mysql_error,
    postgres_error, postgres_statements, quote, sqlite_code, sqlite_error,
};
#[doc(hidden)]
pub use crate::outbox::{postgres_trigger_error, sqlite_code_error};
pub use crate::paging::{
    DueBatch, DueEntry, DueRange, DueSearch, KeyRange, LoadedRow, PageBuilder, ScheduleIndex, ScheduledRow,
    Selection, fill_payloads, may_be_encoded,
};
pub use crate::recovery::{RESTORE_MIGRATION, ReturnedIds, missing_rows, revision_in_epoch};
