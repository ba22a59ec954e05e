//! `relay --http`: `/livez`, `/readyz` and `/metrics`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;

use super::{Limits, Server};
use crate::escape::printable_json;
use crate::failure::Failure;
use crate::health::Health;
use crate::metrics::{self, Metrics};

const LIMITS: Limits = Limits {
    connections: 64,
    header_bytes: 16 * 1024,
    header_timeout: Duration::from_secs(5),
    connection_lifetime: Duration::from_secs(120),
};

/// The state that the endpoints report.
pub(crate) struct Endpoints {
    pub(crate) health: Arc<Health>,
    pub(crate) metrics: Arc<Metrics>,
}

pub(crate) async fn serve(address: SocketAddr, endpoints: Endpoints) -> Result<Server, Failure> {
    let router = Router::new()
        .route("/", get("posthaste: /livez /readyz /metrics\n"))
        .route("/livez", get(liveness))
        .route("/readyz", get(readiness))
        .route("/metrics", get(scrape))
        .fallback(get((StatusCode::NOT_FOUND, "not found; try /livez, /readyz or /metrics\n")))
        .with_state(Arc::new(endpoints));
    let server =
        Server::start(address, router, LIMITS).await.map_err(|failure| failure.hint("see --http"))?;
    tracing::info!(address = %server.address, "serving /livez, /readyz and /metrics");
    Ok(server)
}

async fn liveness(State(endpoints): State<Arc<Endpoints>>) -> (StatusCode, &'static str) {
    if endpoints.health.is_alive() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the relay's event loop is stuck\n")
    }
}

async fn readiness(State(endpoints): State<Arc<Endpoints>>) -> Result<impl IntoResponse, StatusCode> {
    let readiness = endpoints.health.readiness();
    let status = if readiness.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let json = serde_json::to_vec(&readiness).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok((status, [(CONTENT_TYPE, "application/json")], [&printable_json(&json)[..], b"\n"].concat()))
}

async fn scrape(State(endpoints): State<Arc<Endpoints>>) -> Result<impl IntoResponse, StatusCode> {
    let readiness = endpoints.health.readiness();
    let text = endpoints.metrics.scrape(&readiness).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok(([(CONTENT_TYPE, metrics::CONTENT_TYPE)], text))
}
