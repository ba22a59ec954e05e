//! `relay --http`: the server for `/livez`, `/readyz` and `/metrics`.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::get;
use posthaste_runtime::internal::Monitor;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::durations;
use crate::failure::Failure;
use crate::http::{Limits, Listener, Server};

const LIMITS: Limits = Limits {
    connections: 64,
    header_bytes: 16 * 1024,
    header_timeout: Duration::from_secs(5),
    connection_lifetime: Duration::from_secs(120),
};

const INDEX: &str = "posthaste: /livez /readyz /metrics\n";

/// Options of the health and metrics server.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Health and metrics")]
pub(crate) struct HttpArgs {
    /// Serve /livez, /readyz and /metrics (Prometheus) at this address, such as 127.0.0.1:9186
    #[arg(long, value_name = "ADDRESS", env = "POSTHASTE_HTTP", value_parser = address)]
    http: Option<SocketAddr>,

    /// Minimum interval between the queries that count messages for /metrics
    #[arg(long, value_name = "TIME", env = "POSTHASTE_COUNT_EVERY")]
    #[arg(default_value = "10s", value_parser = durations::parse, allow_hyphen_values = true)]
    count_every: Duration,
}

fn address(text: &str) -> Result<SocketAddr, String> {
    text.trim()
        .parse()
        .map_err(|_| "is not an address with a port, such as 127.0.0.1:9186 or [::]:9186".to_owned())
}

impl HttpArgs {
    /// The interval between counts, if metrics are served.
    pub(super) fn count_every(&self) -> Option<Duration> {
        self.http.map(|_| self.count_every)
    }

    /// Checks that a relay could listen at the address, or already does.
    pub(crate) async fn check(&self) -> Result<(), Failure> {
        let (Some(address), Err(failure)) = (self.http, self.bind().await) else { return Ok(()) };
        // Only an address of this machine is asked.
        let is_local = Listener::bind(SocketAddr::new(address.ip(), 0)).await.is_ok();
        if is_local && matches!(timeout(LIMITS.header_timeout, is_relay(address)).await, Ok(Ok(true))) {
            return Ok(());
        }
        Err(failure)
    }

    pub(super) async fn bind(&self) -> Result<Option<Listener>, Failure> {
        let Some(address) = self.http else { return Ok(None) };
        Listener::bind(address).await.map(Some).map_err(|failure| failure.hint("see --http"))
    }
}

pub(super) fn serve(listener: Listener, monitor: &Monitor) -> Server {
    tracing::info!(address = %listener.address, "serving /livez, /readyz and /metrics");
    let router = monitor
        .router()
        .route("/", get(INDEX))
        .fallback(get((StatusCode::NOT_FOUND, "not found; try /livez, /readyz or /metrics\n")));
    listener.serve(router, LIMITS)
}

async fn is_relay(address: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.take(LIMITS.header_bytes as u64).read_to_string(&mut response).await?;
    Ok(response.ends_with(INDEX))
}
