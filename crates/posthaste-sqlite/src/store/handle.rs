//! [`Store`] for SQLite.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use posthaste::dialect::SqliteTable as TableName;
use posthaste::dialect::{Selection, refused_outcome};
use posthaste::{
    BeginAttempt, Error, ErrorKind, FetchRequest, Fetched, Inbox, LeaseRequest, Leases, Outbox, Page,
    ReadRequest, RelayId, RelayReport, SettleReport, SettleRequest, Store, UpkeepReport, UpkeepRequest,
    Waker,
};

use crate::connection::Connection;
use crate::database::Settings;
use crate::options::SqliteOptions;
use crate::rewind::Rewinds;
use crate::sql::Sql;
use crate::{lease, pause, read, settle, upkeep};

/// An outbox in an SQLite database.
///
/// The store has two connections, so it can read while it settles. Each runs on a dedicated thread until the last clone
/// is dropped. An SQLite outbox has one lane: one relay publishes, and others stand by.
///
/// Leases and delays use the process's clock ([`SqliteOptions::clock`]).
#[derive(Debug, Clone)]
pub struct SqliteStore {
    pub(crate) connection: Connection,
    /// Reads messages, and nothing else.
    reader: Connection,
    rewinds: Arc<Mutex<Rewinds>>,
    outbox: Outbox,
    inbox: Inbox,
    waker: Waker,
}

impl SqliteStore {
    /// Creates a store for a database file. The file is opened on first use, and reopened after a failure or if it is
    /// replaced.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the table name, the path or a timeout is invalid.
    pub fn open(path: impl AsRef<Path>, options: SqliteOptions) -> Result<Self, Error> {
        let path = path.as_ref();
        if path.as_os_str().is_empty() || path == Path::new(":memory:") {
            let shown = path.display();
            let text = format!(
                "\"{shown}\" is not a database file; the outbox must be in a file that other connections can \
                 open"
            );
            return Err(Error::new(ErrorKind::InvalidInput, text));
        }
        if options.time_limit.is_zero() {
            return Err(Error::new(ErrorKind::InvalidInput, "time_limit is 0; it must be greater than zero"));
        }
        let path: PathBuf = std::path::absolute(path).map_err(|source| {
            let text = format!("the path {} cannot be resolved", path.display());
            Error::new(ErrorKind::InvalidInput, text).with_source(source)
        })?;
        let sql = Arc::new(Sql::new(TableName::new(&options.table)?));
        let (waker, clock) = (Waker::default(), &options.clock);
        let outbox = Outbox::new(&options.table)?.with_waker(waker.clone()).with_clock(Arc::clone(clock));
        let inbox = Inbox::new(&options.table)?.with_clock(Arc::clone(clock));
        let settings = Arc::new(Settings { path, options, sql });
        let reader = Connection::start(Arc::clone(&settings))?;
        Ok(Self {
            connection: Connection::start(settings)?,
            reader,
            rewinds: Arc::default(),
            outbox,
            inbox,
            waker,
        })
    }

    /// Returns a producer for this outbox, usable with any supported driver. Its receipts wake this store's in-process
    /// relays.
    pub fn outbox(&self) -> Outbox {
        self.outbox.clone()
    }

    /// Returns the inbox that belongs to this outbox.
    pub fn inbox(&self) -> Inbox {
        self.inbox.clone()
    }

    /// Returns the waker for this store's in-process relays.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Copies committed changes from the write-ahead log into the database file, as far as readers allow. A short-lived
    /// process exits before its connections close, which is when SQLite would do that.
    #[doc(hidden)]
    pub async fn checkpoint(&self) {
        // The changes are safe in the log.
        if let Err(error) = self.connection.run(crate::database::Database::flush_write_ahead_log).await {
            tracing::debug!(%error, "the write-ahead log was not checkpointed");
        }
    }

    /// Runs a [checkpoint](Self::checkpoint) if a successful operation has written.
    pub(crate) async fn checkpointed<T>(
        &self,
        change: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let value = change.await?;
        let has_written = self.connection.run(|database| Ok(std::mem::take(&mut database.has_written)));
        if has_written.await.unwrap_or_default() {
            self.checkpoint().await;
        }
        Ok(value)
    }

    /// The absolute path of the database file.
    pub fn path(&self) -> &Path {
        &self.connection.settings().path
    }
}

#[async_trait]
impl Store for SqliteStore {
    async fn lease(&self, request: &LeaseRequest) -> Result<Leases, Error> {
        let request = request.clone();
        self.connection.run(move |database| lease::lease(database, &request, None)).await
    }

    async fn renew(&self, request: &LeaseRequest, report: &RelayReport) -> Result<Leases, Error> {
        let (request, report) = (request.clone(), report.clone());
        self.connection.run(move |database| lease::lease(database, &request, Some(&report))).await
    }

    async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        self.checkpointed(self.connection.run(move |database| lease::leave(database, relay))).await
    }

    async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
        let request = request.clone();
        let rewinds = Arc::clone(&self.rewinds);
        self.reader
            .run(move |database| {
                read::read(database, &request, &mut rewinds.lock().unwrap_or_else(PoisonError::into_inner))
            })
            .await
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Fetched, Error> {
        let (request, rewinds) = (request.clone(), Arc::clone(&self.rewinds));
        self.reader
            .run(move |database| {
                let mut rewinds = rewinds.lock().unwrap_or_else(PoisonError::into_inner);
                read::fetch(database, &Selection::fetch(&request), &mut rewinds)
            })
            .await
    }

    async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        let attempt = *attempt;
        self.connection
            .run(move |database| settle::begin_attempt(database, &attempt))
            .await
            .map_err(refused_outcome)
    }

    async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        let request = request.clone();
        self.connection.run(move |database| settle::settle(database, &request)).await.map_err(refused_outcome)
    }

    async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        let request = request.clone();
        self.connection.run(move |database| upkeep::upkeep(database, &request)).await
    }

    async fn paused(&self) -> Result<Vec<String>, Error> {
        self.connection.run(pause::paused).await
    }

    /// Does nothing: SQLite has no way to wake another process, so relays there find new messages by polling.
    async fn set_idle(&self, _relay: RelayId, _idle: bool) -> Result<(), Error> {
        Ok(())
    }

    async fn rung(&self) {
        self.waker.woken().await;
    }
}
