#![doc = include_str!("../README.md")]

mod addition;
mod admin;
mod clock;
mod diagnostics;
mod drivers;
mod error;
mod fetch;
mod health;
mod id;
#[doc(hidden)]
pub mod internal;
mod memory;
mod message;
pub mod ops;
mod outbox;
mod paging;
mod publisher;
mod record;
mod recovery;
mod relay;
mod retention;
mod retry;
mod store;
mod stored_report;
#[cfg(feature = "opentelemetry-0_33")]
mod telemetry;
#[doc(hidden)]
pub mod text;
mod validate;
mod wake;

pub use addition::Addition;
pub use admin::{
    Admin, Count, DeadSelection, DestinationInfo, Glob, ListFilter, MessageDetails, MessageInfo, Migration,
    Mode, Purge, PurgeReport, Purged, RelayInfo, State, Stats, unknown_destination,
};
/// The attribute for implementing [`Publisher`] and the other async traits of this crate.
pub use async_trait::async_trait;
pub use clock::{Clock, ManualClock, SystemClock};
pub use diagnostics::{Diagnose, DiagnoseOptions, Finding, Severity};
#[cfg(feature = "diesel-2")]
pub use drivers::diesel_2;
#[cfg(feature = "diesel-async-0_9")]
pub use drivers::diesel_async_0_9;
#[cfg(feature = "diesel-async-0_10")]
pub use drivers::diesel_async_0_9 as diesel_async_0_10;
#[cfg(feature = "mysql_async-0_37")]
pub use drivers::mysql_async_0_37;
#[cfg(feature = "rusqlite-0_32")]
pub use drivers::rusqlite;
#[cfg(any(feature = "sqlx-0_8", feature = "sea-orm-1"))]
pub use drivers::sqlx_0_8;
#[cfg(any(feature = "sqlx-0_9", feature = "sea-orm-2"))]
pub use drivers::sqlx_0_9;
#[cfg(feature = "tokio-postgres-0_7")]
pub use drivers::tokio_postgres_0_7;
pub use error::{BoxError, Error, ErrorKind};
pub use fetch::{DueCursor, DueProgress, FetchRequest, Fetched};
pub use health::{
    DestinationReport, Outage, Reach, RelayReport, StoredReport, TargetReport, UnsettledMessage,
};
pub use id::{IdGenerator, MessageId};
pub use memory::{BlockingMemoryTransaction, MemoryStore, MemoryTransaction};
pub use message::{Due, JSON, Message};
pub use outbox::{Inbox, Outbox, OutboxTransaction, Pending};
pub use publisher::{FailureClass, FailureScope, PublishError, PublishFn, Publisher, publish_fn};
pub use record::{Key, Lane, Position, Record};
pub use relay::{
    DeadPolicy, Destination, DestinationSnapshot, DestinationState, Event, Observer, Relay, RelayBuilder,
    RelayHandle, ReleaseReason, Released, Retain, Route, Snapshot, Summary, failpoint,
};
pub use retry::{Backoff, RetryPolicy};
pub use store::{
    BeginAttempt, Blocked, DEFAULT_DESTINATION, DueRecords, Hold, Keys, LaneLease, LeaseRequest, Leases,
    Outcome, Page, Reached, ReadRequest, RecordRef, RelayId, Scan, SettleReport, SettleRequest, Settlement,
    Store, UpkeepReport, UpkeepRequest,
};
pub use validate::{MAX_DELAY, MAX_IDEMPOTENCY_KEY_BYTES, MAX_NAME_CHARS, Rules};
pub use wake::{Receipt, Waker};

/// Building blocks for implementing [`OutboxTransaction`] for a database driver.
pub mod driver {
    pub use crate::outbox::{Answer, Dialect, DriverError, ErrorCode, Progress, Script, Step, Value, Work};
}

/// SQL dialect and paging support shared by the store crates.
pub mod dialect {
    pub use crate::diagnostics::checks;
    #[doc(hidden)]
    pub use crate::outbox::postgres_trigger_error;
    pub use crate::outbox::{
        MySqlTable, PostgresTable, SQLITE_SCHEMA, SqliteTable, headers_from_json, key_from_bytes, literal,
        mysql_breaks_connection, mysql_error, postgres_error, postgres_statements, quote, sqlite_code,
        sqlite_error,
    };
    pub use crate::paging::{
        DueBatch, DueEntry, DueRange, DueSearch, KeyRange, LoadedRow, PageBuilder, ScheduleIndex,
        ScheduledRow, Selection, fill_payloads, may_be_encoded,
    };
    #[doc(hidden)]
    pub use crate::recovery::refused_outcome;
    pub use crate::recovery::{RESTORE_MIGRATION, ReturnedIds, missing_rows, revision_in_epoch};
    #[doc(hidden)]
    pub use crate::retention::{Deleted, processed_count, rows_to_examine, warn_about_locked_rows};
    #[doc(hidden)]
    pub use crate::stored_report::{LiveRelay, encode_report, shares};
}
