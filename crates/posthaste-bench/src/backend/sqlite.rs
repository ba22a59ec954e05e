//! A temporary SQLite file.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use posthaste::{Admin, Message, Outbox};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use rusqlite::{Connection, TransactionBehavior, params};
use tokio::task::block_in_place;

use super::{AdminStore, Backend, Batches, Count, Counters, HistoryRows, OpenTransaction, Table};
use crate::{Error, Writer};

const BUSY_TIMEOUT: Duration = Duration::from_secs(60);
const CREATE_BARE: &str = "CREATE TABLE bare (id BLOB NOT NULL PRIMARY KEY, event_type TEXT NOT NULL, \
                           aggregate_type TEXT NOT NULL, aggregate_id TEXT NOT NULL, created_at INTEGER NOT NULL, \
                           content_type TEXT, payload BLOB)";
const INSERT_BARE: &str = "INSERT INTO bare (id, event_type, aggregate_type, aggregate_id, created_at, content_type, payload) \
                           VALUES (?1, ?2, ?3, ?4, 1700000000000, ?5, ?6)";

pub(crate) struct SqliteBackend {
    path: PathBuf,
    outbox: Outbox,
    connection: Mutex<Connection>,
}

impl SqliteBackend {
    pub(crate) fn create(path: &Path) -> Result<Self, Error> {
        if path.exists() {
            let hint = "name a new file; the benchmark creates and removes it";
            let text = format!("{} already exists, and may contain an outbox", path.display());
            return Err(Error::InvalidInput(text, Some(hint)));
        }
        let open = || {
            let outbox = SqliteStore::open(path, SqliteOptions::default().create(true))?.outbox();
            let connection = Mutex::new(connect(path).map_err(Error::query)?);
            Ok(Self { path: path.to_owned(), outbox, connection })
        };
        open().or_else(|error| remove(path).and(Err(error)))
    }

    fn with<T>(&self, work: impl FnOnce(&Connection) -> rusqlite::Result<T>) -> Result<T, Error> {
        block_in_place(|| work(&self.connection.lock().unwrap_or_else(PoisonError::into_inner)))
            .map_err(Error::query)
    }
}

/// Opens a connection with the settings that are usual for WAL mode.
fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let connection = Connection::open(path)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    connection.pragma_update(None, "synchronous", "NORMAL")?;
    Ok(connection)
}

fn remove(path: &Path) -> Result<(), Error> {
    for suffix in ["", "-wal", "-shm"] {
        let mut file = path.as_os_str().to_owned();
        file.push(suffix);
        match std::fs::remove_file(&file) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::file(path, error));
            }
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

#[async_trait]
impl Backend for SqliteBackend {
    async fn version(&self) -> Result<String, Error> {
        Ok(format!("SQLite {}", rusqlite::version()))
    }

    async fn create_tables(&self) -> Result<(), Error> {
        SqliteStore::open(&self.path, SqliteOptions::default().create(true).additions(&[]))?
            .migrate()
            .await?;
        self.with(|connection| connection.execute_batch(CREATE_BARE))
    }

    fn store(&self) -> Result<Arc<dyn AdminStore>, Error> {
        Ok(Arc::new(SqliteStore::open(&self.path, SqliteOptions::default())?))
    }

    async fn writer(&self, table: Table) -> Result<Box<dyn Writer>, Error> {
        let connection = connect(&self.path).map_err(Error::query)?;
        Ok(Box::new(SqliteWriter { connection, outbox: self.outbox.clone(), table }))
    }

    async fn clear(&self) -> Result<(), Error> {
        self.with(|connection| connection.execute_batch("DELETE FROM outbox; DELETE FROM bare"))?;
        self.analyze(true).await
    }

    async fn truncate(&self, table: &str) -> Result<(), Error> {
        self.with(|connection| connection.execute_batch(&format!("DELETE FROM {table}")))
    }

    async fn insert_history(&self, rows: &HistoryRows) -> Result<(), Error> {
        self.with(|connection| connection.execute_batch(&rows.fill(include_str!("history/sqlite.sql"))))
    }

    async fn analyze(&self, _checkpoint: bool) -> Result<(), Error> {
        self.with(|connection| connection.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)"))
    }

    async fn mark(&self, rows: u32, delete: bool) -> Result<u64, Error> {
        let change = if delete {
            "DELETE FROM outbox"
        } else {
            "UPDATE outbox SET status = 1, status_at = created_at"
        };
        let sql = format!(
            "{change} WHERE seq IN (SELECT seq FROM outbox WHERE status = 0 AND next_attempt_at IS NULL LIMIT ?1)"
        );
        self.with(|connection| Ok(connection.prepare_cached(&sql)?.execute([rows])? as u64))
    }

    async fn count(&self) -> Result<Count, Error> {
        let sql = "SELECT count(*) FILTER (WHERE status = 0), count(*) FILTER (WHERE status = 1) FROM outbox";
        let (pending, processed): (u32, u32) =
            self.with(|connection| connection.query_row(sql, [], |row| row.try_into()))?;
        Ok(Count { pending: pending.into(), processed: processed.into() })
    }

    /// SQLite is part of this process, and has no counters.
    async fn counters(&self, _rows_written: u64) -> Result<Counters, Error> {
        Ok(Counters::default())
    }

    /// SQLite allows only one writer, so loads with uncommitted messages are rejected earlier.
    async fn open_transaction(&self, _batches: Batches<'_>) -> Result<OpenTransaction, Error> {
        let connection = connect(&self.path).map_err(Error::query)?;
        block_in_place(|| connection.execute_batch("BEGIN; SELECT count(*) FROM bare"))
            .map_err(Error::query)?;
        Ok(Box::new(connection))
    }

    async fn remove(&self) -> Result<(), Error> {
        remove(&self.path)
    }
}

struct SqliteWriter {
    connection: Connection,
    outbox: Outbox,
    table: Table,
}

#[async_trait]
impl Writer for SqliteWriter {
    async fn write(&mut self, messages: &[Message]) -> Result<(), Error> {
        block_in_place(|| {
            let tx = self
                .connection
                .transaction_with_behavior(TransactionBehavior::Immediate)
                .map_err(Error::query)?;
            match (self.table, messages) {
                (Table::Outbox, [message]) => self.outbox.enqueue(&tx, message).map(drop)?,
                (Table::Outbox, _) => self.outbox.enqueue_all(&tx, messages).map(drop)?,
                (Table::Bare, _) => {
                    messages.iter().try_for_each(|message| insert(&tx, message)).map_err(Error::query)?;
                }
            }
            tx.commit().map_err(Error::query)
        })
    }
}

fn insert(connection: &Connection, message: &Message) -> rusqlite::Result<()> {
    connection.prepare_cached(INSERT_BARE)?.execute(params![
        message.id().as_uuid().as_bytes(),
        message.event_type(),
        message.aggregate_type(),
        message.aggregate_id(),
        message.content_type_str(),
        message.payload_bytes().map(AsRef::<[u8]>::as_ref),
    ])?;
    Ok(())
}
