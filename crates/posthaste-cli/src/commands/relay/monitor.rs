//! Monitoring of a relay: health checks, metrics, their HTTP server, and service manager notifications.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use posthaste::{RelayBuilder, RelayHandle};
use tokio::task::JoinSet;

use crate::database::Database;
use crate::durations;
use crate::failure::Failure;
use crate::health::{FaultCheck, Health};
use crate::http::{self, Endpoints, Server};
use crate::metrics::{Metrics, MetricsObserver, Running, TableStats};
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
    count_every: Duration,
    _server: Option<Server>,
    _watchdog: JoinSet<()>,
}

impl Monitor {
    /// Starts monitoring, before the relay exists.
    pub(super) async fn start(
        args: &HttpArgs,
        idle_poll: Duration,
        destinations: &[String],
    ) -> Result<Self, Failure> {
        let health = Arc::new(Health::new(idle_poll));
        let (mut metrics, mut server) = (None, None);
        if let Some(address) = args.http {
            let metrics = metrics.insert(Arc::new(Metrics::new(destinations))).clone();
            server = Some(http::serve(address, Endpoints { health: health.clone(), metrics }).await?);
        }
        let watchdog = service::ready(health.clone());
        Ok(Self { health, metrics, count_every: args.count_every, _server: server, _watchdog: watchdog })
    }

    /// Adds the metrics observer, if metrics are enabled.
    pub(super) fn observe(&self, builder: RelayBuilder) -> RelayBuilder {
        match &self.metrics {
            Some(metrics) => builder.observer(MetricsObserver(metrics.clone())),
            None => builder,
        }
    }

    /// Reports why the relay cannot start yet.
    pub(super) fn waiting(&self, reason: &str) {
        self.health.starting(reason);
        service::status(reason);
    }

    /// Reports that the relay is running.
    pub(super) fn running(&self, relay: &RelayHandle, database: Database, checks: Vec<(String, FaultCheck)>) {
        if let Some(metrics) = &self.metrics {
            let table = TableStats::new(database.admin, self.count_every);
            metrics.attach(Running { relay: relay.clone(), table, extras: database.extras });
        }
        self.health.running(relay.clone(), checks);
        service::status("running");
    }

    /// Reports that shutdown has begun.
    pub(super) fn stopping(&self) {
        self.health.stopping();
        service::stopping();
    }
}
