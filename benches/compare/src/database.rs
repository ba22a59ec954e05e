//! The temporary database of a run.

use std::time::Duration;

use anyhow::{Context, Result};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, PgConnection, PgPool};
use tokio::time::{interval, timeout};

/// How long a library may take to record that all messages are handled.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A database that the caller must remove.
pub(crate) struct Database {
    name: String,
    pub(crate) url: String,
    server: PgConnection,
    inside: PgConnection,
}

impl Database {
    /// Creates a database on the server at `url`.
    pub(crate) async fn create(url: &str, name: String) -> Result<Self> {
        let options: PgConnectOptions = url.parse().context("invalid database URL")?;
        let mut server =
            PgConnection::connect_with(&options).await.context("cannot connect to the server")?;
        sqlx::raw_sql(AssertSqlSafe(format!("CREATE DATABASE {name}"))).execute(&mut server).await?;
        let options = options.database(&name);
        let inside = PgConnection::connect_with(&options).await?;
        let mut url = options.to_url_lossy();
        // Only sqlx understands the parameters that it adds.
        url.set_query(None);
        Ok(Self { url: url.into(), name, server, inside })
    }

    /// Runs the maintenance that the server would otherwise start during the measurement.
    pub(crate) async fn vacuum(&mut self) -> Result<()> {
        for sql in ["VACUUM ANALYZE", "CHECKPOINT"] {
            sqlx::raw_sql(sql).execute(&mut self.inside).await?;
        }
        Ok(())
    }

    /// Waits until a query returns true.
    pub(crate) async fn wait_until(&mut self, query: &'static str) -> Result<()> {
        let polling = async {
            let mut ticks = interval(Duration::from_millis(5));
            while !sqlx::query_scalar(query).fetch_one(&mut self.inside).await? {
                ticks.tick().await;
            }
            anyhow::Ok(())
        };
        timeout(SETTLE_TIMEOUT, polling)
            .await
            .context("all messages were handled, but not all are recorded as finished")?
    }

    /// Drops the database, even if sessions are still connected.
    pub(crate) async fn remove(mut self) -> Result<()> {
        self.inside.close().await?;
        let drop = format!("DROP DATABASE {} WITH (FORCE)", self.name);
        sqlx::raw_sql(AssertSqlSafe(drop)).execute(&mut self.server).await?;
        Ok(())
    }
}

/// A pool whose connections are opened in advance and not tested before each use.
pub(crate) async fn pool(url: &str, connections: u32) -> Result<PgPool> {
    let options = PgPoolOptions::new().min_connections(connections).max_connections(connections);
    Ok(options.test_before_acquire(false).connect(url).await?)
}

/// The same pool for libraries that use sqlx 0.8.
pub(crate) async fn pool_0_8(url: &str, connections: u32) -> Result<sqlx_0_8::PgPool> {
    let options = sqlx_0_8::postgres::PgPoolOptions::new();
    let options = options.min_connections(connections).max_connections(connections);
    Ok(options.test_before_acquire(false).connect(url).await?)
}
