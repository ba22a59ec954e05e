//! The store's connections. They know no table, so outboxes can share them.
//!
//! `target.rs` and `ssl.rs` interpret the URL, `open.rs` and `tunnel.rs` negotiate TLS, and `conn.rs` configures the
//! server session. `connector.rs` plugs that into the shared pool, from which each call borrows a [`Session`].

mod conn;
mod connector;
mod open;
mod row;
mod session;
mod ssl;
mod target;
#[cfg(unix)]
mod tunnel;

use std::sync::Arc;
use std::time::Duration;

use mysql_async::Conn;
pub(crate) use posthaste_connect::pool::Purpose;
use posthaste_connect::pool::{Checkout, Pool};

use self::conn::Connection;
pub(crate) use self::conn::ResultSet;
use self::connector::MySqlConnector;
pub(crate) use self::row::{first, get, get_uuid, missing_result};
pub(crate) use self::session::Session;
pub(crate) use self::target::Target;
use crate::error::Failure;

/// A small pool of connections, which are opened on demand and closed whenever their state is uncertain.
pub(crate) struct Connections(Pool<MySqlConnector>);

impl Connections {
    pub(crate) fn new(
        target: Target,
        count: usize,
        connect_timeout: Duration,
        lock_timeout: Duration,
    ) -> Self {
        let connector = MySqlConnector { target, epoch: Arc::default(), connect_timeout, lock_timeout };
        Self(Pool::new(connector, count))
    }

    pub(crate) fn target(&self) -> &Target {
        &self.0.connector().target
    }

    /// Borrows the connection for a purpose, and opens it if necessary. All work on it must end within `limit`, plus
    /// any time that the URL allows for connecting.
    pub(crate) async fn session(&self, purpose: Purpose, limit: Duration) -> Result<Session, Failure> {
        Ok(Session::new(self.0.checkout(purpose, limit).await?, self.0.connector().epoch.clone()))
    }

    /// Opens a session outside the pool, for long-running work.
    pub(crate) async fn dedicated(
        &self,
        limit: Duration,
        lock_timeout: Duration,
    ) -> Result<Session, Failure> {
        let connector = self.0.connector();
        let connection = Connection::open(&connector.target, connector.connect_timeout, lock_timeout).await?;
        Ok(Session::new(Checkout::dedicated(connection, limit).await, connector.epoch.clone()))
    }

    /// Opens a driver connection outside the pool, without the store's session settings.
    pub(crate) async fn client(&self) -> Result<Conn, Failure> {
        open::open(self.target(), self.0.connector().connect_timeout).await
    }
}
