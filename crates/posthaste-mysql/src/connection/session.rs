//! The store's own few connections: made when they are needed, closed when anything about them is in doubt.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use posthaste::{Error, ErrorKind};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use crate::connection::target::Target;
use crate::error::Failure;

/// What a connection is used for. Each use has its own, as long as there are enough: a long read never holds up a
/// lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Lease,
    Read,
    Settle,
    Other,
}

/// The connections.
pub(crate) struct Connections {
    pub(crate) target: Target,
    slots: Vec<Arc<Mutex<Slot>>>,
    /// Rises when any connection finds its server read-only. That retires all of them: they lead to the old primary.
    epoch: Arc<AtomicU32>,
    connect_timeout: Duration,
    lock_timeout: Duration,
}

/// The place of one connection.
#[derive(Default)]
struct Slot {
    connection: Option<Connection>,
    /// The epoch in which `live` was opened.
    epoch: u32,
    /// When a `read_only` server that lets this user write last caused a reconnect.
    reconnected_at: Option<Instant>,
    /// How many attempts to connect have failed since the last that did not.
    failures: u32,
    not_before: Option<Instant>,
}

/// A connection, and what is at its other end.
pub(crate) struct Connection {
    conn: Option<Conn>,
    pub(crate) server: Server,
    /// When it was last used.
    used_at: Instant,
}

/// Which server it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) is_mariadb: bool,
    pub(crate) version: (u16, u16),
}

/// How often to look for a new primary while writing to a `read_only` server as an administrator.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);

/// How long a connection may take to say goodbye.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);

impl Drop for Connection {
    /// Closes the connection, whatever is under way on it. The driver would wait for that without a limit.
    fn drop(&mut self) {
        if let (Some(conn), Ok(runtime)) = (self.conn.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move {
                if let Ok(Err(error)) = tokio::time::timeout(DISCONNECT_TIMEOUT, conn.disconnect()).await {
                    let error = Failure::from(error).into_error("disconnecting", "");
                    tracing::debug!(%error, "a database connection closed with an error");
                }
            });
        }
    }
}

/// A connection in use. It goes back to its place by [`finish`](Self::finish); otherwise it is closed.
pub(crate) struct Session {
    slot: OwnedMutexGuard<Slot>,
    connection: Connection,
    deadline: Instant,
    /// Whether the connection was made for this session.
    is_new: bool,
    current_epoch: Arc<AtomicU32>,
    /// Whether the next round trip checks that the server is a primary.
    checks_primary: bool,
}

/// What a statement answered.
#[derive(Debug)]
pub(crate) struct ResultSet {
    pub(crate) rows: Vec<Row>,
    /// How many rows it found to change.
    pub(crate) affected: u64,
}

/// The longest pause between two attempts to connect.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

impl Connections {
    pub(crate) fn new(
        target: Target,
        count: usize,
        connect_timeout: Duration,
        lock_timeout: Duration,
    ) -> Self {
        let slots = (0..count.max(1)).map(|_| Arc::default()).collect();
        Self { target, slots, epoch: Arc::default(), connect_timeout, lock_timeout }
    }

    /// Takes the connection for a use, making it if need be. All that is done with it must be done within `limit`,
    /// plus any time that the URL allows for connecting.
    pub(crate) async fn session(&self, purpose: Purpose, limit: Duration) -> Result<Session, Failure> {
        let latest = Instant::now() + limit + self.target.connect_timeout.unwrap_or_default();
        let slot = self.slots[purpose as usize % self.slots.len()].clone();
        let taken = tokio::time::timeout_at(latest, async {
            let mut slot = slot.lock_owned().await;
            let longest = idle_timeout(self.lock_timeout) / 2;
            let epoch = self.epoch.load(Ordering::Relaxed);
            let kept = slot
                .connection
                .take()
                .filter(|connection| slot.epoch == epoch && connection.used_at.elapsed() < longest);
            slot.epoch = epoch;
            let is_new = kept.is_none();
            let connection = match kept {
                Some(connection) => connection,
                None => self.connect(&mut slot).await?,
            };
            let deadline = latest.min(Instant::now() + limit);
            Ok(Session {
                slot,
                connection,
                deadline,
                is_new,
                current_epoch: self.epoch.clone(),
                checks_primary: false,
            })
        });
        taken.await.unwrap_or(Err(Failure::TimedOut))
    }

    /// A session of its own, with nobody waiting for its place, for work that takes long.
    pub(crate) async fn dedicated(
        &self,
        limit: Duration,
        lock_timeout: Duration,
    ) -> Result<Session, Failure> {
        let connection = open(&self.target, self.connect_timeout, lock_timeout).await?;
        let deadline = Instant::now() + limit;
        let slot = Arc::<Mutex<Slot>>::default().lock_owned().await;
        Ok(Session {
            slot,
            connection,
            deadline,
            is_new: true,
            current_epoch: self.epoch.clone(),
            checks_primary: false,
        })
    }

    /// Makes a connection that is nobody's place, as the driver makes it.
    pub(crate) async fn start(&self) -> Result<Conn, Failure> {
        crate::connection::open::open(&self.target, self.connect_timeout).await
    }

    async fn connect(&self, slot: &mut Slot) -> Result<Connection, Failure> {
        if let Some(not_before) = slot.not_before {
            tokio::time::sleep_until(not_before).await;
        }
        // Noted beforehand: this future may be dropped while it waits.
        slot.failures = slot.failures.saturating_add(1);
        slot.not_before = Some(Instant::now() + pause(slot.failures));
        let connection = open(&self.target, self.connect_timeout, self.lock_timeout).await?;
        (slot.failures, slot.not_before) = (0, None);
        Ok(connection)
    }
}

/// How long to wait after so many failures: nothing after the first, then doubling, with jitter.
fn pause(failures: u32) -> Duration {
    let Some(doublings) = failures.checked_sub(2) else { return Duration::ZERO };
    let longest = (Duration::from_millis(50) * (1 << doublings.min(5))).min(LONGEST_PAUSE);
    longest / 2 + longest.mul_f64(fastrand::f64()) / 2
}

/// Makes a connection and sets up its session.
async fn open(target: &Target, limit: Duration, lock_timeout: Duration) -> Result<Connection, Failure> {
    let conn = crate::connection::open::open(target, limit).await?;
    let server = Server { is_mariadb: false, version: (0, 0) };
    let mut connection = Connection { conn: Some(conn), server, used_at: Instant::now() };
    let set_up = tokio::time::timeout(limit, async {
        let version = connection.query("SELECT VERSION()").await?.pop();
        let version = version.and_then(|mut result| result.rows.pop()).and_then(|mut row| row.take(0));
        connection.server = Server::parse(&version.unwrap_or_else(String::new))?;
        connection.query(&session_settings(lock_timeout)).await?;
        Ok::<_, Failure>(())
    });
    set_up.await.unwrap_or(Err(Failure::TimedOut))?;
    Ok(connection)
}

/// How long the server waits for us to go on before it ends a session. A relay that is frozen or cut off in the middle of a
/// transaction holds locks that hide its lanes from others; the server would wait for hours.
fn idle_timeout(lock_timeout: Duration) -> Duration {
    Duration::from_secs(lock_timeout.mul_f64(2.0).as_secs().max(1) + 1)
}

/// What each of our sessions is set to, whatever the server's defaults. Times are UTC. Strict, so that nothing is ever cut
/// off without an error. READ COMMITTED, which takes no gap locks. A statement that stops coming or whose answer is not
/// taken ends with its connection.
fn session_settings(lock_timeout: Duration) -> String {
    let (seconds, idle_timeout) = (lock_timeout.as_secs().max(1), idle_timeout(lock_timeout).as_secs());
    format!(
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; SET NAMES utf8mb4; \
         SET SESSION time_zone = '+00:00', SESSION autocommit = 1, \
         SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION,ERROR_FOR_DIVISION_BY_ZERO', \
         SESSION wait_timeout = {idle_timeout}, SESSION net_read_timeout = 10, SESSION net_write_timeout = 10, \
         SESSION sql_safe_updates = 0, SESSION sql_select_limit = DEFAULT, \
         SESSION innodb_lock_wait_timeout = {seconds}, SESSION lock_wait_timeout = {seconds}"
    )
}

impl Server {
    /// From what the server says about itself, as in `8.4.2` or `10.11.6-MariaDB-1`.
    fn parse(version: &str) -> Result<Self, Failure> {
        let is_mariadb = version.contains("MariaDB");
        let mut numbers =
            version.split(|it: char| !it.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
        let server = Self { is_mariadb, version: (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) };
        let (minimum, name) = if is_mariadb { ((10, 6), "MariaDB 10.6") } else { ((8, 0), "MySQL 8.0") };
        if server.version < minimum {
            let text = format!("the server is {version:?}; posthaste works with {name} and later");
            return Err(Error::new(ErrorKind::InvalidInput, text).into());
        }
        Ok(server)
    }
}

impl Connection {
    /// Sends statements in one round trip, and takes all of their answers.
    async fn query(&mut self, sql: &str) -> Result<Vec<ResultSet>, mysql_async::Error> {
        let Some(conn) = self.conn.as_mut() else {
            return Err(mysql_async::DriverError::ConnectionClosed.into());
        };
        let (results, result) = query(conn, sql).await;
        result.map(|()| results)
    }
}

/// Sends statements on a connection in one round trip. Returns the answers that came before an error, if there was one.
pub(crate) async fn query<Q: Queryable>(
    conn: &mut Q,
    sql: &str,
) -> (Vec<ResultSet>, Result<(), mysql_async::Error>) {
    let mut results = Vec::new();
    let mut result = match conn.query_iter(sql).await {
        Ok(result) => result,
        Err(error) => return (results, Err(error)),
    };
    loop {
        // An answer without rows is here as a whole, and taking it moves on to the next: what fails then is that one.
        let (has_rows, is_last) = (!result.columns_ref().is_empty(), result.is_empty());
        if !has_rows {
            results.push(ResultSet { rows: Vec::new(), affected: result.affected_rows() });
        }
        match result.collect::<Row>().await {
            Ok(rows) if has_rows => results.push(ResultSet { rows, affected: 0 }),
            Ok(_) => {}
            Err(error) => return (results, Err(error)),
        }
        if is_last {
            return (results, Ok(()));
        }
        if result.is_empty() {
            // If another one was moved to, it is the last, and without rows, or an error that was kept for whoever asks.
            let affected = result.affected_rows();
            if let Err(error) = result.collect::<Row>().await {
                return (results, Err(error));
            }
            if !has_rows {
                results.push(ResultSet { rows: Vec::new(), affected });
            }
            return (results, Ok(()));
        }
    }
}

impl Session {
    /// Which server it is.
    pub(crate) fn server(&self) -> Server {
        self.connection.server
    }

    /// Whether the connection was made for this session.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// The number of switchovers that had been noticed when the connection was opened.
    pub(crate) fn epoch(&self) -> u32 {
        self.slot.epoch
    }

    /// Makes the next round trip fail on a server that refuses this user's writes, since its data may be stale. That
    /// round trip must only read: it may be sent twice.
    pub(crate) fn require_primary(&mut self) {
        self.checks_primary = true;
    }

    /// Restarts the session's time limit.
    pub(crate) fn set_time_limit(&mut self, limit: Duration) {
        self.deadline = Instant::now() + limit;
    }

    /// Sends statements in one round trip, within the session's time.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<ResultSet>, Failure> {
        if !std::mem::take(&mut self.checks_primary) {
            return self.send(sql).await;
        }
        let checked =
            format!("SELECT @@global.read_only AS server, @@global.innodb_read_only AS engine;{sql}");
        let mut results = self.send(&checked).await?.into_iter();
        let flags = results.next().ok_or_else(missing_result)?.rows;
        let is_set = |flag| first::<String>(&flags, flag).map(|value| !matches!(value.as_str(), "0" | "OFF"));
        if is_set("engine")? {
            let text =
                "the server has innodb_read_only set and may be a replica; the relay needs the primary";
            return Err(Error::new(ErrorKind::ReadOnly, text).into());
        }
        if !is_set("server")? {
            return Ok(results.collect());
        }
        // This fails unless the user is exempt from `read_only`. Then no error will ever reveal a switchover.
        self.send("START TRANSACTION READ WRITE;COMMIT").await?;
        if self.slot.reconnected_at.is_none_or(|at| at.elapsed() >= RECONNECT_INTERVAL) {
            tracing::warn!("the server has read_only set; reconnecting in case the primary has changed");
            self.slot.reconnected_at = Some(Instant::now());
            self.retire_connections();
        }
        self.send(sql).await
    }

    /// Makes the store replace each of its connections before the next use.
    fn retire_connections(&self) {
        self.current_epoch.fetch_max(self.slot.epoch.saturating_add(1), Ordering::Relaxed);
    }

    async fn send(&mut self, sql: &str) -> Result<Vec<ResultSet>, Failure> {
        match tokio::time::timeout_at(self.deadline, self.connection.query(sql)).await {
            Ok(result) => Ok(result?),
            Err(_elapsed) => Err(Failure::TimedOut),
        }
    }

    /// Sends statements, and takes the rows of the one at this place.
    pub(crate) async fn rows_at(&mut self, sql: &str, index: usize) -> Result<Vec<Row>, Failure> {
        let mut results = self.query(sql).await?;
        if index < results.len() { Ok(results.swap_remove(index).rows) } else { Err(missing_result()) }
    }

    /// Sends one statement, and takes its rows.
    pub(crate) async fn rows(&mut self, sql: &str) -> Result<Vec<Row>, Failure> {
        self.rows_at(sql, 0).await
    }

    /// The session is over: the connection goes back to its place unless the result puts it in doubt. What is left open
    /// of a transaction is rolled back.
    pub(crate) async fn finish<T>(mut self, result: Result<T, Failure>) -> Result<T, Failure> {
        self.connection.used_at = Instant::now();
        match &result {
            Ok(_) => self.slot.connection = Some(self.connection),
            Err(failure) if failure.is_read_only() => self.retire_connections(),
            Err(failure) if failure.is_fatal() => {}
            Err(_) => {
                if self.query("ROLLBACK").await.is_ok() {
                    self.slot.connection = Some(self.connection);
                }
            }
        }
        result
    }
}

/// An error for an operation that gave no row where it must.
pub(crate) fn missing_result() -> Failure {
    Failure::Mapped(Error::new(ErrorKind::Database, "the database returned no row"))
}

/// The value of a column that must be there.
pub(crate) fn get<T: mysql_async::prelude::FromValue>(row: &Row, column: &str) -> Result<T, Failure> {
    let value = row.get_opt::<T, _>(column);
    value.and_then(Result::ok).ok_or_else(|| {
        let text = format!("the database returned a missing or unreadable {column}");
        Failure::Mapped(Error::new(ErrorKind::Database, text))
    })
}

/// The id in a column.
pub(crate) fn get_uuid(row: &Row, column: &str) -> Result<uuid::Uuid, Failure> {
    let bytes: Vec<u8> = get(row, column)?;
    uuid::Uuid::from_slice(&bytes).map_err(|source| {
        let text = format!("the database returned a {column} that is not a UUID");
        Failure::Mapped(Error::new(ErrorKind::Database, text).with_source(source))
    })
}

/// The first value of a column of rows, as of an aggregate.
pub(crate) fn first<T: mysql_async::prelude::FromValue>(rows: &[Row], column: &str) -> Result<T, Failure> {
    get(rows.first().ok_or_else(missing_result)?, column)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_version_is_parsed_and_checked() {
        let mysql = Server::parse("8.0.36-0ubuntu0.22.04.1").unwrap();
        assert_eq!(mysql, Server { is_mariadb: false, version: (8, 0) });
        let mariadb = Server::parse("10.11.6-MariaDB-0+deb12u1").unwrap();
        assert_eq!(mariadb, Server { is_mariadb: true, version: (10, 11) });
        for old in ["5.7.44-log", "10.5.22-MariaDB", "strange"] {
            let error = Server::parse(old).unwrap_err().into_error("connecting", "");
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{old}");
            assert!(error.to_string().contains("and later"), "{error}");
        }
    }
}
