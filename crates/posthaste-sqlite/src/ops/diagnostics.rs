//! Health checks for SQLite.

use async_trait::async_trait;
use posthaste::dialect::checks::{self, Schema};
use posthaste::{Diagnose, DiagnoseOptions, Error, ErrorKind, Finding};
use rusqlite::types::FromSql;

use crate::database::{Database, beside, file_size};
use crate::store::SqliteStore;
use crate::{error, schema};

const DOING: &str = "checking the database";
const TABLES: [&str; 7] = ["", "migrations", "key", "relay", "lane", "inbox", "destination"];
const INDEXES: [&str; 5] = ["id", "ready", "waiting", "held", "dead"];
const MAX_FREE_MIB: i64 = 64;

#[async_trait]
impl Diagnose for SqliteStore {
    async fn diagnose(&self, _: &DiagnoseOptions) -> Vec<Finding> {
        let file = match self.connection.run(|database| File::inspect(database)).await {
            Ok(file) => file,
            Err(error) => return vec![checks::failed("connection", &error)],
        };
        let path = self.connection.settings().path.display();
        let schema = Schema::load(self).await;
        let mut findings = vec![
            Finding::ok("connection", format!("SQLite {}, {path}", rusqlite::version())),
            schema.version(),
        ];
        if schema.may_be_current() {
            findings
                .extend([schema.side_tables(&file.missing_tables), checks::indexes(&file.missing_indexes)]);
            findings.extend(write_access(self).await);
            findings.extend([file.journal(), file.vacuum()]);
            findings.push(checks::relay_health(self).await);
            findings.extend(checks::delivery(self).await);
        }
        findings
    }
}

/// SQLite lists no transactions. A long writer shows as a busy lock, and a long reader as a growing log.
async fn write_access(store: &SqliteStore) -> Vec<Finding> {
    let settings = store.connection.settings();
    let end_it = "end the open transaction in the program that uses the file";
    match store.connection.run(|database| database.exclusively(DOING, |_, _| Ok(()))).await {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::Unavailable => {
            return vec![Finding::warning(
                "transactions",
                format!("cannot take the write lock: {error}"),
                end_it,
            )];
        }
        Err(error) => {
            let fix = "give this user write access to the file, its -wal and -shm files, and their directory";
            return vec![Finding::error("privileges", error.to_string(), fix)];
        }
    }
    let log_bytes = file_size(&beside(&settings.path, "-wal"));
    let transactions = if log_bytes > settings.options.wal_limit.saturating_mul(2) {
        let message =
            format!("the write-ahead log has {} MiB; a reader may block checkpoints", log_bytes >> 20);
        Finding::warning(
            "transactions",
            message,
            format!("{end_it}, then run `PRAGMA wal_checkpoint(TRUNCATE)`"),
        )
    } else {
        Finding::ok("transactions", "the write lock is available")
    };
    vec![Finding::ok("privileges", "the file is writable"), transactions]
}

struct File {
    missing_tables: Vec<String>,
    missing_indexes: Vec<String>,
    journal_mode: String,
    total_mib: i64,
    free_mib: i64,
}

impl File {
    fn inspect(database: &Database) -> Result<Self, Error> {
        let page_size: i64 = pragma(database, "page_size")?;
        let mib = |name| pragma(database, name).map(|pages: i64| (pages * page_size) >> 20);
        Ok(Self {
            missing_tables: missing(database, &TABLES)?,
            missing_indexes: missing(database, &INDEXES)?,
            journal_mode: pragma(database, "journal_mode")?,
            total_mib: mib("page_count")?,
            free_mib: mib("freelist_count")?,
        })
    }

    fn journal(&self) -> Finding {
        if self.journal_mode == "wal" {
            return Finding::ok("journal", "write-ahead logging is on");
        }
        let message =
            format!("journal_mode is {}, so readers and writers block each other", self.journal_mode);
        Finding::warning("journal", message, "run `PRAGMA journal_mode = WAL`")
    }

    fn vacuum(&self) -> Finding {
        let message = format!("{} of {} MiB are unused", self.free_mib, self.total_mib);
        if self.free_mib <= MAX_FREE_MIB.max(self.total_mib / 2) {
            return Finding::ok("vacuum", message);
        }
        Finding::info("vacuum", message, "run `VACUUM` to shrink the file; writers wait while it runs")
    }
}

fn pragma<T: FromSql>(database: &Database, name: &str) -> Result<T, Error> {
    let value = database.connection().pragma_query_value(None, name, |row| row.get(0));
    value.map_err(|source| error::map(DOING, source))
}

fn missing(database: &Database, suffixes: &[&str]) -> Result<Vec<String>, Error> {
    let sql = database.sql();
    let mut missing = Vec::new();
    for suffix in suffixes {
        let name = if suffix.is_empty() { sql.table.as_str().to_owned() } else { sql.table.derived(suffix) };
        if schema::find(database.connection(), sql, &name)?.is_none() {
            missing.push(name);
        }
    }
    Ok(missing)
}
