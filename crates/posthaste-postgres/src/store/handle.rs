//! The store: what the relay asks of PostgreSQL.

use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use posthaste::dialect::PostgresTable as TableName;
use posthaste::dialect::{Selection, refused_outcome};
use posthaste::{
    BeginAttempt, Error, ErrorKind, FetchRequest, Fetched, Inbox, LeaseRequest, Leases, Outbox, Page,
    ReadRequest, RelayId, RelayReport, SettleReport, SettleRequest, Store, UpkeepReport, UpkeepRequest,
    Waker,
};
use tokio_postgres::Row;

use crate::connection::session::{Begin, Connections, Params, Purpose, Session, session_settings};
use crate::connection::target::Target;
use crate::error::Failure;
use crate::maintenance::retention::Purger;
use crate::options::PostgresOptions;
use crate::read::ctid_cache::CtidCache;
use crate::read::rewind::Rewinds;
use crate::read::watermark::WatermarkTracker;
use crate::schema::search_path::Location;
use crate::table::sql::Sql;
use crate::wake::listener::Bell;

/// An outbox in PostgreSQL 13 or later. Clones share a connection pool.
///
/// The store connects on demand and reconnects after a server restart or failover. It needs no session state, so it
/// works through a pooler in transaction mode.
#[derive(Clone)]
pub struct PostgresStore(pub(crate) Arc<Inner>);

/// What the clones of a store share. See `search_path.rs` for an outbox whose schema is not named.
pub(crate) struct Inner {
    pub(crate) options: PostgresOptions,
    pub(crate) table: TableName,
    pub(crate) sql: Sql,
    pub(crate) begin_read: Begin,
    pub(crate) begin_write: Begin,
    pub(crate) connections: Connections,
    pub(crate) waker: Waker,
    pub(crate) bell: Bell,
    pub(crate) purger: Purger,
    pub(crate) firm: WatermarkTracker,
    pub(crate) places: CtidCache,
    rewinds: Mutex<Rewinds>,
    /// Some row may have waited for its time when records were last read.
    pub(crate) rows_wait: AtomicBool,
    /// Whether the last search for due rows saw any, so that the next read starts with a search.
    pub(crate) rows_due: AtomicBool,
    /// Whether the relay table had the column for reports at the last renewal.
    pub(crate) has_reports: AtomicBool,
    pub(crate) outbox: Outbox,
    pub(crate) inbox: Inbox,
    /// Unset until the server has told in which schema the outbox is.
    pub(crate) location: OnceLock<Location>,
    /// Whether the store's warnings were logged or handed to a caller.
    pub(crate) has_warned: AtomicBool,
}

impl PostgresStore {
    /// Creates a store that connects on first use.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if a setting is invalid.
    pub fn new(options: PostgresOptions) -> Result<Self, Error> {
        check(&options)?;
        Inner::new(options, Waker::default()).map(Self)
    }

    /// Creates a store and connects immediately to verify the URL and credentials. The tables need not exist yet.
    ///
    /// # Errors
    /// The errors of [`new`](Self::new), or a connection error.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn connect(options: PostgresOptions) -> Result<Self, Error> {
        let store = Self::new(options)?;
        let session = store.0.connections.session(Purpose::Other, store.0.limit()).await;
        let session = session.map_err(|failure| store.0.error("connecting", failure))?;
        let answered = session.within(session.client().batch_execute("SELECT 1")).await;
        session.finish(answered).map_err(|failure| store.0.error("connecting", failure))?;
        store.inner().await?;
        Ok(store)
    }

    /// Opens a dedicated connection for a producer, with the store's TLS settings and connection timeout.
    ///
    /// # Errors
    /// If the server is unreachable, or TLS or authentication fails.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn client(&self) -> Result<tokio_postgres::Client, Error> {
        self.inner().await?.connections.start().await.map_err(|failure| self.0.error("connecting", failure))
    }

    /// Returns a producer for this outbox, usable with any supported driver. Its receipts wake this store's in-process
    /// relays.
    ///
    /// If neither the table name nor the URL has a schema, it writes to `public` until the store has first connected and
    /// consulted the search path. [`connect`](Self::connect) does that at once.
    pub fn outbox(&self) -> Outbox {
        self.0.outbox.clone()
    }

    /// Returns the inbox that belongs to this outbox.
    pub fn inbox(&self) -> Inbox {
        self.0.inbox.clone()
    }

    /// Whether the store is receiving notifications. It starts listening when a relay first becomes idle. Relays poll
    /// while it is not listening.
    pub fn is_listening(&self) -> bool {
        self.current().bell.is_up()
    }

    /// Returns the waker for this store's in-process relays.
    pub fn waker(&self) -> &Waker {
        &self.0.waker
    }
}

impl fmt::Debug for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresStore")
            .field("table", &self.current().table.to_string())
            .finish_non_exhaustive()
    }
}

fn check(options: &PostgresOptions) -> Result<(), Error> {
    let invalid = |text: &str| Err(Error::new(ErrorKind::InvalidInput, text));
    if !(1..=1_024).contains(&options.lanes) {
        return invalid("lanes must be 1 to 1024");
    }
    if options.connections == 0 {
        return invalid("connections is 0; it must be at least 1");
    }
    let timeouts = [options.connect_timeout, options.statement_timeout, options.migration_timeout];
    if timeouts.iter().any(|timeout| timeout.as_millis() == 0 || timeout.as_millis() > i32::MAX as u128) {
        return invalid(
            "connect_timeout, statement_timeout and migration_timeout must be from 1 ms to 24 days",
        );
    }
    Ok(())
}

impl Inner {
    pub(crate) fn new(options: PostgresOptions, waker: Waker) -> Result<Arc<Self>, Error> {
        let (connect, statement) = (options.connect_timeout, options.statement_timeout);
        let target = Target::parse("the database URL", &options.url, connect, statement)?;
        let table = TableName::parse_in(&options.table, target.schema.as_deref().unwrap_or("public"))?;
        // A name that is the same under two defaults has a schema of its own.
        let is_named = target.schema.is_some() || table == TableName::parse_in(&options.table, "other")?;
        let location = if is_named { OnceLock::from(Location::default()) } else { OnceLock::new() };
        let listen = match &options.listen_url {
            Some(url) => Target::parse("the listen URL", url, connect, statement)?,
            None => target.clone(),
        };
        let outbox = Outbox::new(&table.to_string())?;
        let outbox = outbox.with_rules(options.rules.clone()).with_waker(waker.clone());
        let bell = Bell::new(listen, &table, &options, waker.clone());
        Ok(Arc::new(Self {
            sql: Sql::new(&table),
            begin_read: Begin::read(options.statement_timeout),
            begin_write: Begin::write(options.statement_timeout),
            connections: Connections::new(
                target,
                session_settings(options.statement_timeout),
                options.connections,
            ),
            waker,
            bell,
            purger: Purger::default(),
            firm: WatermarkTracker::default(),
            places: CtidCache::default(),
            rewinds: Mutex::default(),
            rows_wait: AtomicBool::default(),
            rows_due: AtomicBool::default(),
            outbox,
            inbox: Inbox::new(&table.to_string())?,
            location,
            has_reports: AtomicBool::new(true),
            has_warned: AtomicBool::default(),
            table,
            options,
        }))
    }

    pub(crate) fn rewinds(&self) -> MutexGuard<'_, Rewinds> {
        self.rewinds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How long a step may take.
    pub(crate) fn limit(&self) -> Duration {
        // The server ends a statement first, so that its connection can be kept where that is possible.
        self.options.statement_timeout + Duration::from_millis(250)
    }

    pub(crate) fn error(&self, operation: &str, failure: Failure) -> Error {
        let failure = failure.explain_refusal(operation, &self.table);
        let grants = format!(
            "SELECT, UPDATE and DELETE on {}, and the relay's privileges on its side tables",
            self.table
        );
        failure.into_error(operation, &grants)
    }

    /// Takes a connection.
    pub(crate) async fn session(&self, purpose: Purpose, operation: &str) -> Result<Session, Error> {
        let session = self.connections.session(purpose, self.limit()).await;
        session.map_err(|failure| self.error(operation, failure))
    }

    /// Runs one statement in a transaction of its own.
    pub(crate) async fn run(
        &self,
        purpose: Purpose,
        operation: &str,
        sql: &str,
        params: Params<'_>,
    ) -> Result<Vec<Row>, Error> {
        let begin = if purpose == Purpose::Read { &self.begin_read } else { &self.begin_write };
        let session = self.session(purpose, operation).await?;
        let rows = session.run(begin, sql, params).await;
        session.finish(rows).map_err(|failure| self.error(operation, failure))
    }

    /// Runs one statement that writes. Returns to how many rows.
    pub(crate) async fn write(
        &self,
        purpose: Purpose,
        operation: &str,
        sql: &str,
        params: Params<'_>,
    ) -> Result<usize, Error> {
        let session = self.session(purpose, operation).await?;
        let written = session.run_each(&self.begin_write, &[], (sql, params), |_| {}).await;
        let (_, written) = session.finish(written).map_err(|failure| self.error(operation, failure))?;
        Ok(usize::try_from(written).unwrap_or(usize::MAX))
    }
}

#[async_trait]
impl Store for PostgresStore {
    async fn lease(&self, request: &LeaseRequest) -> Result<Leases, Error> {
        self.inner().await?.lease(request, None).await
    }

    async fn renew(&self, request: &LeaseRequest, report: &RelayReport) -> Result<Leases, Error> {
        self.inner().await?.lease(request, Some(report)).await
    }

    async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        self.current().forget_idle(relay);
        self.inner().await?.leave(relay).await
    }

    async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
        Ok(self.inner().await?.fetch(&Selection::read(request)).await?.page)
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Fetched, Error> {
        self.inner().await?.fetch(&Selection::fetch(request)).await
    }

    async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        self.inner().await?.begin_attempt(attempt).await.map_err(refused_outcome)
    }

    async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        self.inner().await?.settle(request).await.map_err(refused_outcome)
    }

    async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        self.inner().await?.upkeep(request).await
    }

    async fn paused(&self) -> Result<Vec<String>, Error> {
        self.inner().await?.paused().await
    }

    async fn set_idle(&self, relay: RelayId, idle: bool) -> Result<(), Error> {
        self.inner().await?.set_idle(relay, idle).await
    }

    async fn rung(&self) {
        self.0.bell.rung().await;
    }
}
