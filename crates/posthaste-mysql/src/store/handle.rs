//! The store: what the relay asks of MySQL or MariaDB.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16};
use std::time::Duration;

use async_trait::async_trait;
use mysql_async::Row;
use posthaste::dialect::{Selection, refused_outcome};
use posthaste::{
    BeginAttempt, Error, ErrorKind, FetchRequest, Fetched, Inbox, LeaseRequest, Leases, Outbox, Page,
    ReadRequest, RelayId, RelayReport, SettleReport, SettleRequest, Store, UpkeepReport, UpkeepRequest,
    Waker,
};

use crate::connection::session::{Connections, Purpose, Session};
use crate::connection::target::Target;
use crate::error::Failure;
use crate::maintenance::retention::Purger;
use crate::options::MySqlOptions;
use crate::read::pending::Cooldown;
use crate::read::watermark::Watermarks;
use crate::table::order::OrderCache;
use crate::table::sql::Sql;
use crate::table::value::{Literal, text};
use posthaste::dialect::MySqlTable;

/// An outbox in MySQL 8.0 or MariaDB 10.6 or later. Clones share a connection pool.
///
/// The store connects on demand and reconnects after a server restart or failover.
#[derive(Clone)]
pub struct MySqlStore(pub(crate) Arc<Inner>);

/// What the clones of a store share.
pub(crate) struct Inner {
    pub(crate) options: MySqlOptions,
    pub(crate) table: MySqlTable,
    /// The database that the table lies in.
    pub(crate) database: String,
    pub(crate) sql: Sql,
    pub(crate) connections: Connections,
    pub(crate) waker: Waker,
    outbox: Outbox,
    inbox: Inbox,
    pub(crate) purger: Purger,
    /// The number of lanes in the table's definition; 0 until it is loaded.
    pub(crate) lane_count: AtomicU16,
    /// Whether the last read found about a record for each lane, or more, and no key had a scheduled row.
    pub(crate) reads_find_much: AtomicBool,
    /// Whether a relay has leased lanes for named destinations. A lease for the default one excludes all others.
    pub(crate) may_share_lanes: AtomicBool,
    pub(crate) walks_rest: Cooldown,
    pub(crate) order_cache: OrderCache,
    pub(crate) watermarks: Watermarks,
    /// Whether a multi-primary cluster was looked for, and the result logged or handed to a caller.
    pub(crate) has_warned: AtomicBool,
}

impl MySqlStore {
    /// Creates a store that connects on first use.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if a setting is invalid.
    pub fn new(options: MySqlOptions) -> Result<Self, Error> {
        check(&options)?;
        let target = Target::parse(&options.url)?;
        let table = MySqlTable::parse(&options.table)?;
        let database = table.database().unwrap_or(&target.database).to_owned();
        let waker = Waker::default();
        let outbox = Outbox::new(&options.table)?;
        let outbox = outbox.with_rules(options.rules.clone()).with_waker(waker.clone());
        let inbox = Inbox::new(&options.table)?;
        Ok(Self(Arc::new(Inner {
            sql: Sql::new(&table),
            connections: Connections::new(
                target,
                options.connections,
                options.connect_timeout,
                // The server gives up first, so that the connection can be kept.
                options.statement_timeout.mul_f64(0.75),
            ),
            waker,
            outbox,
            inbox,
            purger: Purger::default(),
            lane_count: AtomicU16::default(),
            reads_find_much: AtomicBool::new(false),
            may_share_lanes: AtomicBool::new(false),
            walks_rest: Cooldown::default(),
            order_cache: OrderCache::default(),
            watermarks: Watermarks::default(),
            has_warned: AtomicBool::new(false),
            database,
            table,
            options,
        })))
    }

    /// Creates a store and connects immediately to verify the URL, the credentials, the server version and the layout
    /// of an existing table. The tables need not exist yet.
    ///
    /// # Errors
    /// The errors of [`new`](Self::new), a connection error, or an incompatible table.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn connect(options: MySqlOptions) -> Result<Self, Error> {
        let store = Self::new(options)?;
        let mut session = store.0.session(Purpose::Other, "connecting").await?;
        let looked = store.0.check_table(&mut session).await;
        session.finish(looked).await.map_err(|failure| store.0.error("connecting", failure))?;
        Ok(store)
    }

    /// Opens a dedicated connection for a producer, with the store's TLS settings and connection timeout.
    ///
    /// # Errors
    /// If the server is unreachable, or TLS or authentication fails.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn client(&self) -> Result<mysql_async::Conn, Error> {
        self.0.connections.start().await.map_err(|failure| self.0.error("connecting", failure))
    }

    /// Returns a producer for this outbox, usable with any supported driver. Its receipts wake this store's in-process
    /// relays.
    ///
    /// ```no_run
    /// use mysql_async::TxOpts;
    /// use mysql_async::prelude::Queryable;
    /// use posthaste::{BoxError, Message, Outbox};
    ///
    /// # async fn place_order(outbox: &Outbox, conn: &mut mysql_async::Conn) -> Result<(), BoxError> {
    /// let mut tx = conn.start_transaction(TxOpts::default()).await?;
    /// tx.query_drop("UPDATE orders SET state = 'paid' WHERE id = 7").await?;
    /// let message = Message::new("order.paid").aggregate("order", 7).json(&serde_json::json!({"id": 7}))?;
    /// let receipt = outbox.enqueue(&mut tx, &message).await?;
    /// tx.commit().await?;
    /// receipt.wake();
    /// # Ok(()) }
    /// ```
    pub fn outbox(&self) -> Outbox {
        self.0.outbox.clone()
    }

    /// Returns the inbox that belongs to this outbox.
    pub fn inbox(&self) -> Inbox {
        self.0.inbox.clone()
    }

    /// Returns the waker for this store's in-process relays.
    pub fn waker(&self) -> &Waker {
        &self.0.waker
    }
}

impl fmt::Debug for MySqlStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MySqlStore").field("table", &self.0.table.to_string()).finish_non_exhaustive()
    }
}

fn check(options: &MySqlOptions) -> Result<(), Error> {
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
    /// How long a step may take.
    pub(crate) fn limit(&self) -> Duration {
        self.options.statement_timeout
    }

    /// The values that name the outbox in a query of `information_schema`.
    pub(crate) fn table_name(&self) -> [(&'static str, Literal); 2] {
        [("database", text(&self.database)), ("table", text(&self.table.derived("")))]
    }

    pub(crate) fn error(&self, operation: &str, failure: Failure) -> Error {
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

    /// Runs one statement, as a transaction of its own.
    pub(crate) async fn run(&self, purpose: Purpose, operation: &str, sql: &str) -> Result<Vec<Row>, Error> {
        let mut session = self.session(purpose, operation).await?;
        let rows = session.rows(sql).await;
        session.finish(rows).await.map_err(|failure| self.error(operation, failure))
    }

    /// Runs one statement that changes rows, as a transaction of its own. Returns how many it found.
    pub(crate) async fn change(&self, purpose: Purpose, operation: &str, sql: &str) -> Result<u64, Error> {
        let mut session = self.session(purpose, operation).await?;
        let changed = session.query(sql).await;
        let changed = changed.map(|results| results.first().map_or(0, |result| result.affected));
        session.finish(changed).await.map_err(|failure| self.error(operation, failure))
    }
}

/// How often one of our transactions is run again that lost against another one.
pub(crate) const MAX_ATTEMPTS: usize = 4;

#[async_trait]
impl Store for MySqlStore {
    async fn lease(&self, request: &LeaseRequest) -> Result<Leases, Error> {
        self.0.lease(request, None).await
    }

    async fn renew(&self, request: &LeaseRequest, report: &RelayReport) -> Result<Leases, Error> {
        self.0.lease(request, Some(report)).await
    }

    async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        self.0.leave(relay).await
    }

    async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
        Ok(self.0.fetch(&Selection::read(request)).await?.page)
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Fetched, Error> {
        self.0.fetch(&Selection::fetch(request)).await
    }

    async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        self.0.begin_attempt(attempt).await.map_err(refused_outcome)
    }

    async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        self.0.settle(request).await.map_err(refused_outcome)
    }

    async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        self.0.upkeep(request).await
    }

    async fn paused(&self) -> Result<Vec<String>, Error> {
        self.0.paused().await
    }

    /// Does nothing: MySQL has no way to call another connection.
    async fn set_idle(&self, _relay: RelayId, _idle: bool) -> Result<(), Error> {
        Ok(())
    }

    async fn rung(&self) {
        self.0.waker.woken().await;
    }
}
