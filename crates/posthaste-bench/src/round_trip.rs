//! A simulated network between the relays and the database server.

use std::time::Duration;

use mysql_async::prelude::Queryable;
use posthaste_connect::pool::PasswordProvider;
use posthaste_connect::{ConnectionString, Engine, Host, with_address};
use posthaste_proxy::FaultProxy;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::backend::{mysql, postgres};
use crate::{Database, Error, Latency};

/// Longer round trips make the relay's operations time out.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(200);
const PROBES: usize = 31;

/// The round trip between the relays and the database server.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoundTrip {
    /// The requested time.
    pub requested_ms: f64,
    /// The median time of `SELECT 1` before the benchmark.
    pub measured_ms: f64,
}

/// A proxy in front of the server. It closes its connections when it is dropped.
pub(crate) struct Network {
    _proxy: FaultProxy,
    /// The database's URL through the proxy.
    pub(crate) url: String,
    pub(crate) round_trip: RoundTrip,
}

impl Network {
    /// Starts a proxy through which a trivial query takes `requested`.
    pub(crate) async fn start(
        database: &Database,
        requested: Duration,
        password: Option<&PasswordProvider>,
    ) -> Result<Self, Error> {
        if requested > MAX_ROUND_TRIP {
            return Err(Error::invalid(format!("--round-trip must be at most {MAX_ROUND_TRIP:?}")));
        }
        let (url, engine, default_port) = match database {
            Database::Postgres(url) => {
                let port = std::env::var("PGPORT").ok().and_then(|port| port.parse().ok());
                (url, Engine::Postgres, port.unwrap_or(5432))
            }
            Database::MySql(url) => (url, Engine::MySql, 3306),
            Database::Sqlite(_) => {
                return Err(Error::invalid(
                    "this database does not support --round-trip; it requires PostgreSQL or MySQL",
                ));
            }
        };
        let host = local_host(url, engine)?;
        let proxy = FaultProxy::start(host.address(default_port));
        let url = with_address(url, &format!("{}:{}", host.name, proxy.address().port()));
        proxy.set_latency(requested / 2);
        let fastest = probe(&url, engine, password).await?.into_iter().min().unwrap_or_default();
        // A driver-specific parameter or an environment variable can override the URL's host.
        if proxy.accepted() == 0 {
            return Err(cannot_be_proxied());
        }
        // The query, the loopback interface and the proxy's timers take time too. Slower probes include noise.
        let overhead = fastest.saturating_sub(requested);
        proxy.set_latency(requested.saturating_sub(overhead) / 2);
        let measured_ms = Latency::of(probe(&url, engine, password).await?).unwrap_or_default().p50_ms;
        let round_trip = RoundTrip { requested_ms: requested.as_secs_f64() * 1e3, measured_ms };
        Ok(Self { _proxy: proxy, url, round_trip })
    }
}

/// The URL's only host. The proxy must have the same name, because the name selects the TLS mode and the certificate.
fn local_host(url: &str, engine: Engine) -> Result<Host, Error> {
    let ConnectionString { hosts, parameters, .. } = ConnectionString::parse(url, engine)?;
    let is_overridden =
        ["host", "hostaddr", "port", "socket"].iter().any(|name| parameters.get(name).is_some());
    match &hosts[..] {
        [host] if matches!(&*host.name, "localhost" | "127.0.0.1") && !is_overridden => Ok(host.clone()),
        _ => Err(cannot_be_proxied()),
    }
}

fn cannot_be_proxied() -> Error {
    Error::InvalidInput(
        "--round-trip requires a database URL that connects to localhost or 127.0.0.1 over TCP".to_owned(),
        Some("it cannot delay a Unix socket, a keyword=value string, several hosts or a remote server"),
    )
}

/// Times a trivial query repeatedly, on a new connection.
async fn probe(
    url: &str,
    engine: Engine,
    password: Option<&PasswordProvider>,
) -> Result<Vec<Duration>, Error> {
    let mut times = Vec::new();
    if engine == Engine::Postgres {
        let client = postgres::connect(url, password).await?;
        for _ in 0..PROBES {
            times.push(timed(client.batch_execute("SELECT 1")).await?);
        }
    } else {
        let mut conn = mysql::connect(&mysql::options_for(url, password)).await?;
        for _ in 0..PROBES {
            times.push(timed(conn.query_drop("SELECT 1")).await?);
        }
    }
    Ok(times)
}

async fn timed(query: impl Future<Output = Result<(), impl std::fmt::Display>>) -> Result<Duration, Error> {
    let started = Instant::now();
    query.await.map_err(Error::query)?;
    Ok(started.elapsed())
}
