//! Monitoring of a relay: health checks, metrics, their HTTP server, and service manager notifications.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use posthaste::{RelayBuilder, RelayHandle};
use tokio::task::JoinSet;

use crate::database::Database;
use crate::durations;
use crate::failure::Failure;
use crate::health::{FaultCheck, Health, Scope};
use crate::http::{self, Endpoints, Server};
use crate::metrics::Metrics;
use crate::service;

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

pub(super) struct Monitor {
    health: Arc<Health>,
    metrics: Option<Arc<Metrics>>,
    address: Option<SocketAddr>,
    scope: Scope,
}

/// Dropping this stops the HTTP server and the watchdog's pings.
pub(super) struct Reporting {
    _server: Option<Server>,
    _watchdog: JoinSet<()>,
}

impl Monitor {
    pub(super) fn new(args: &HttpArgs, scope: Scope) -> Self {
        let metrics = args.http.map(|_| Arc::new(Metrics::new(scope, args.count_every)));
        Self { health: Arc::new(Health::new(scope)), metrics, address: args.http, scope }
    }

    /// Starts the HTTP server and notifies the service manager. [Add](Self::add) the known outboxes first, so that the
    /// first scrape has all their metrics.
    pub(super) async fn start(&self) -> Result<Reporting, Failure> {
        let mut server = None;
        if let Some((address, metrics)) = self.address.zip(self.metrics.clone()) {
            server = Some(http::serve(address, Endpoints { health: self.health.clone(), metrics }).await?);
        }
        Ok(Reporting { _server: server, _watchdog: service::ready(self.health.clone()) })
    }

    pub(super) fn watch_destinations(&self, checks: Vec<(String, FaultCheck)>) {
        self.health.watch_destinations(checks);
    }

    /// Adds an outbox whose relay is starting.
    pub(super) fn add(&self, outbox: &str, destinations: &[String]) {
        self.health.starting(outbox, "starting");
        self.metrics.iter().for_each(|metrics| metrics.add(outbox, destinations));
    }

    pub(super) fn remove(&self, outbox: &str) {
        self.health.remove(outbox);
        self.metrics.iter().for_each(|metrics| metrics.remove(outbox));
    }

    /// Adds the metrics observer, if metrics are enabled.
    pub(super) fn observe(&self, outbox: &str, builder: RelayBuilder) -> RelayBuilder {
        let observer = self.metrics.as_ref().and_then(|metrics| metrics.observer(outbox));
        observer.into_iter().fold(builder, RelayBuilder::observer)
    }

    /// Reports why the relay of an outbox cannot start yet.
    pub(super) fn waiting(&self, outbox: &str, reason: &str) {
        self.health.starting(outbox, reason);
        if self.scope == Scope::One {
            service::status(reason);
        }
    }

    /// Reports the result of a search for outboxes: `None`, or why it failed.
    pub(super) fn searched(&self, failure: Option<String>) {
        self.health.searched(failure);
    }

    /// Reports that the relay of an outbox is running.
    pub(super) fn running(&self, outbox: &str, relay: &RelayHandle, database: Database, idle_poll: Duration) {
        if let Some(metrics) = &self.metrics {
            metrics.attach(outbox, relay.clone(), database);
        }
        self.health.running(outbox, relay.clone(), idle_poll);
        service::status("running");
    }

    /// Reports that shutdown has begun.
    pub(super) fn stopping(&self) {
        self.health.stopping();
        service::stopping();
    }
}
