//! Connections to the server. Nothing here depends on a table, so outboxes can share one [`Connections`].
//!
//! `target.rs` interprets a connection string, using `dialects.rs`, `defaults.rs`, `hosts.rs` and `ssl.rs`. `open.rs`
//! connects to it. `connector.rs` applies `settings.rs` to a new connection if `direct.rs` finds no pooler in between.
//! [`Connections`] hands out connections as sessions, and `session.rs` runs statements on them.

mod connector;
mod defaults;
mod dialects;
mod direct;
mod hosts;
mod open;
mod passfile;
mod session;
mod settings;
mod ssl;
mod target;

use std::time::Duration;

use connector::PostgresConnector;
pub(crate) use dialects::first_schema;
pub(crate) use direct::is_direct_to_primary;
pub(crate) use hosts::Server;
pub(crate) use open::open;
use posthaste_connect::pool::Pool;
pub(crate) use posthaste_connect::pool::Purpose;
pub(crate) use session::{Params, Query, Session};
pub(crate) use settings::Begin;
pub(crate) use ssl::SslMode;
pub(crate) use target::Target;
use tokio_postgres::Client;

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
        let settings = settings::session_settings(statement_timeout);
        Self {
            pool: Pool::new(PostgresConnector { target, settings }, size),
            statement_timeout,
            begin_read: Begin::read(statement_timeout),
            begin_write: Begin::write(statement_timeout),
        }
    }

    pub(crate) fn target(&self) -> &Target {
        &self.pool.connector().target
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
        Ok(open::open_client(self.target()).await?.0)
    }
}
