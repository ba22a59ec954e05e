//! `/livez`, `/readyz` and `/metrics`.

use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use posthaste::internal::escape::printable_json;

use crate::health::{Checks, ProcessHealth};
use crate::metrics::{self, Metrics};

/// The state that the endpoints report.
struct Endpoints {
    health: Arc<ProcessHealth>,
    metrics: Arc<Metrics>,
}

pub(crate) fn router<S>(health: Arc<ProcessHealth>, metrics: Arc<Metrics>) -> Router<S> {
    Router::new()
        .route("/livez", get(liveness))
        .route("/readyz", get(readiness))
        .route("/metrics", get(scrape))
        .with_state(Arc::new(Endpoints { health, metrics }))
}

async fn liveness(State(endpoints): State<Arc<Endpoints>>) -> (StatusCode, &'static str) {
    if endpoints.health.is_alive() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the relay's event loop is stuck\n")
    }
}

async fn readiness(
    State(endpoints): State<Arc<Endpoints>>,
    RawQuery(query): RawQuery,
) -> Result<impl IntoResponse, StatusCode> {
    let excludes_destinations = query.unwrap_or_default().split('&').any(|it| it == "exclude=destinations");
    let checks = if excludes_destinations { Checks::WithoutDestinations } else { Checks::All };

    let readiness = endpoints.health.check(checks);
    let status = if readiness.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let json = serde_json::to_vec(&readiness).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok((status, [(CONTENT_TYPE, "application/json")], [&printable_json(&json)[..], b"\n"].concat()))
}

async fn scrape(State(endpoints): State<Arc<Endpoints>>) -> Result<impl IntoResponse, StatusCode> {
    let readiness = endpoints.health.readiness();
    let text = endpoints.metrics.scrape(&readiness).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok(([(CONTENT_TYPE, metrics::CONTENT_TYPE)], text))
}
