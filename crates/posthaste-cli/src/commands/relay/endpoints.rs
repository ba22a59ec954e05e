//! `relay --http`: the server for `/livez`, `/readyz` and `/metrics`.

use std::net::SocketAddr;
use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::get;
use posthaste_runtime::internal::Monitor;

use crate::durations;
use crate::failure::Failure;
use crate::http::{Limits, Listener, Server};

const LIMITS: Limits = Limits {
    connections: 64,
    header_bytes: 16 * 1024,
    header_timeout: Duration::from_secs(5),
    connection_lifetime: Duration::from_secs(120),
};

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

    pub(super) async fn bind(&self) -> Result<Option<Listener>, Failure> {
        let Some(address) = self.http else { return Ok(None) };
        Listener::bind(address).await.map(Some).map_err(|failure| failure.hint("see --http"))
    }
}

pub(super) fn serve(listener: Listener, monitor: &Monitor) -> Server {
    tracing::info!(address = %listener.address, "serving /livez, /readyz and /metrics");
    let router = monitor
        .router()
        .route("/", get("posthaste: /livez /readyz /metrics\n"))
        .fallback(get((StatusCode::NOT_FOUND, "not found; try /livez, /readyz or /metrics\n")));
    listener.serve(router, LIMITS)
}
