//! Connections to the server. Nothing here depends on a table, so outboxes can share them.
//!
//! `target.rs` interprets a connection string, using `dialects.rs`, `defaults.rs`, `hosts.rs` and `ssl.rs`. `open.rs`
//! connects to it. `connector.rs` applies `settings.rs` to a new connection if `direct.rs` finds no pooler in between.
//! [`Connections`] hands out connections as sessions, and `session.rs` runs statements on them.

mod connector;
mod defaults;
mod dialects;
mod direct;
pub(crate) mod engine;
mod hosts;
mod open;
mod passfile;
mod session;
mod settings;
mod ssl;
mod statements;
mod target;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use connector::PostgresConnector;
pub(crate) use dialects::first_schema;
pub(crate) use direct::is_direct_to_primary;
pub(crate) use hosts::Server;
pub(crate) use open::open;
use posthaste::internal::other_engine::OtherEngine;
pub(crate) use posthaste_connect::pool::Purpose;
use posthaste_connect::pool::{Pool, Reservation, Source};
pub(crate) use session::{Params, Query, Session};
pub(crate) use settings::{Begin, Timeouts};
pub(crate) use ssl::SslMode;
pub(crate) use target::Target;
use tokio_postgres::Client;

use crate::error::Failure;

/// One outbox's access to the connections of a database, with its timeouts and transaction settings.
pub(crate) struct Connections {
    pool: Pool<PostgresConnector>,
    statement_timeout: Duration,
    /// In both arrays, the first element is for a private pool and the second for a shared pool.
    begin_read: [Begin; 2],
    begin_write: [Begin; 2],
}

impl Connections {
    pub(crate) fn private(source: Arc<Source<Target>>, size: usize, statement_timeout: Duration) -> Self {
        Self::new(Pool::private(connector(source, statement_timeout), size), statement_timeout)
    }

    pub(crate) fn shared(source: Arc<Source<Target>>, size: usize, statement_timeout: Duration) -> Self {
        Self::new(Pool::shared(connector(source, statement_timeout), size), statement_timeout)
    }

    /// Another outbox's access to the same connections.
    pub(crate) fn share(&self, statement_timeout: Duration) -> Self {
        Self::new(self.pool.share(), statement_timeout)
    }

    fn new(pool: Pool<PostgresConnector>, statement_timeout: Duration) -> Self {
        let timeouts = [false, true].map(|is_shared| Timeouts::new(statement_timeout, is_shared));
        Self {
            pool,
            statement_timeout,
            begin_read: timeouts.map(Begin::read),
            begin_write: timeouts.map(Begin::write),
        }
    }

    /// Lets other outboxes use a private pool.
    pub(crate) fn start_sharing(&self) {
        self.pool.start_sharing();
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.pool.is_shared()
    }

    pub(crate) fn max_settles(&self) -> usize {
        self.pool.max_settles()
    }

    pub(crate) fn source(&self) -> &Source<Target> {
        &self.pool.connector().source
    }

    pub(crate) fn target(&self) -> Arc<Target> {
        self.source().current()
    }

    /// The engine that the first connection has found, if that is not PostgreSQL.
    pub(crate) fn other_engine(&self) -> Option<OtherEngine> {
        self.pool.connector().other_engine.get().copied().flatten()
    }

    pub(crate) fn begin_read(&self) -> &Begin {
        &self.begin_read[usize::from(self.is_shared())]
    }

    pub(crate) fn begin_write(&self) -> &Begin {
        &self.begin_write[usize::from(self.is_shared())]
    }

    /// The usual time limit of a session.
    pub(crate) fn time_limit(&self) -> Duration {
        // The server's timeout expires first, so that the connection can be kept where possible.
        self.statement_timeout + Duration::from_millis(250)
    }

    /// Checks out the connection for a purpose. All work on it must end within `limit`, plus any time that the URL
    /// allows for connecting.
    pub(crate) async fn session(&self, purpose: Purpose, limit: Duration) -> Result<Session, Failure> {
        let mut checkout = self.pool.checkout(purpose, limit).await?;
        if self.is_shared() && !checkout.connection.is_shared {
            let configure = self.pool.connector().configure(&mut checkout.connection, true);
            tokio::time::timeout_at(checkout.deadline, configure)
                .await
                .map_err(|_elapsed| Failure::TimedOut)??;
        }

        // The occasional statements of hundreds of outboxes would evict those that run every few seconds.
        let should_cache = !(self.is_shared() && purpose == Purpose::Other);
        Ok(Session::new(checkout, purpose, should_cache))
    }

    /// Waits until the pool has room for a [`client`](Self::client).
    pub(crate) async fn reserve(&self, limit: Duration) -> Result<Reservation<PostgresConnector>, Failure> {
        self.pool.reserve(limit).await
    }

    /// Opens a connection outside the pool, without the store's session settings.
    pub(crate) async fn client(&self) -> Result<Client, Failure> {
        let (client, _, _) = open::open_client(self.source()).await?;
        Ok(client)
    }
}

fn connector(source: Arc<Source<Target>>, statement_timeout: Duration) -> PostgresConnector {
    PostgresConnector { source, statement_timeout, is_pooled: Arc::default(), other_engine: OnceLock::new() }
}

/// The source of a URL that never changes.
#[cfg(test)]
fn fixed_source(url: &str) -> Arc<Source<Target>> {
    let limit = Duration::from_secs(5);
    Arc::new(
        Source::new("the URL", url, None, None, move |url| {
            Target::parse("the URL", url, false, limit, limit)
        })
        .unwrap(),
    )
}
