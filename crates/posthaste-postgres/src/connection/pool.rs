//! The connection pool.

use std::time::Duration;

use posthaste_connect::pool::{Pool, Purpose};
use tokio_postgres::Client;

use super::connector::PostgresConnector;
use super::open::open_client;
use super::session::Session;
use super::settings::Begin;
use super::target::Target;
use crate::error::Failure;

/// The connections to one database, with their timeouts and transaction settings.
pub(crate) struct Connections {
    pool: Pool<PostgresConnector>,
    statement_timeout: Duration,
    begin_read: Begin,
    begin_write: Begin,
}

impl Connections {
    pub(crate) fn new(target: Target, size: usize, statement_timeout: Duration) -> Self {
        Self {
            pool: Pool::new(PostgresConnector::new(target, statement_timeout), size),
            statement_timeout,
            begin_read: Begin::read(statement_timeout),
            begin_write: Begin::write(statement_timeout),
        }
    }

    pub(crate) fn target(&self) -> &Target {
        self.pool.connector().target()
    }

    pub(crate) fn begin_read(&self) -> &Begin {
        &self.begin_read
    }

    pub(crate) fn begin_write(&self) -> &Begin {
        &self.begin_write
    }

    /// The usual time limit of a session.
    pub(crate) fn time_limit(&self) -> Duration {
        // The server's timeout expires first, so that the connection can be kept where possible.
        self.statement_timeout + Duration::from_millis(250)
    }

    /// Checks out the connection for a purpose. All work on it must end within `limit`, plus any time that the URL
    /// allows for connecting.
    pub(crate) async fn session(&self, purpose: Purpose, limit: Duration) -> Result<Session, Failure> {
        self.pool.checkout(purpose, limit).await.map(Session::new)
    }

    /// Opens a connection outside the pool, without the store's session settings.
    pub(crate) async fn dedicated(&self) -> Result<Client, Failure> {
        Ok(open_client(self.target()).await?.0)
    }
}
