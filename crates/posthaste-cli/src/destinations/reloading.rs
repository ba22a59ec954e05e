//! Reloads a destination of any kind when the files that it was configured from change.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Finding, PublishError, async_trait};
use posthaste_connect::files::Snapshot;
use posthaste_connect::{ReloadingPublisher, Secret, invalid};

use super::kind::{BenchmarkClients, Client, Config};
use crate::failure::Failure;

/// A validated destination, and its URL.
type Configured = Result<(Box<dyn Config>, Secret), Failure>;

struct Reloading {
    configure: Arc<dyn Fn() -> Configured + Send + Sync>,
    /// The result of its first call, and the files that it read.
    first: Box<dyn Config>,
    files: Snapshot,
}

/// Calls `configure`. If that reads files, the running publisher calls it again whenever they change.
pub(crate) fn reloading(
    configure: impl Fn() -> Configured + Send + Sync + 'static,
) -> Result<Box<dyn Config>, Failure> {
    let (first, files) = Snapshot::default().record(&configure);
    let (first, _) = first?;
    Ok(if files == Snapshot::default() {
        first
    } else {
        Box::new(Reloading { configure: Arc::new(configure), first, files })
    })
}

#[async_trait]
impl Config for Reloading {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        if !self.files.can_change() {
            return self.files.record(|| self.first.start()).0;
        }
        let configure = self.configure.clone();
        let factory = move || {
            configure()
                .and_then(|(config, url)| Ok((config.start()?, Some(url))))
                .map_err(|failure| invalid(failure.text()))
        };
        Ok(Arc::new(ReloadingPublisher::from_snapshot(&self.files, factory)?))
    }

    fn warnings(&self) -> Vec<Finding> {
        self.first.warnings()
    }

    async fn probe(&self) -> Result<Vec<Finding>, Failure> {
        self.first.probe().await
    }

    async fn start_benchmark(&self, name: &str) -> Result<BenchmarkClients, Failure> {
        self.first.start_benchmark(name).await
    }
}

#[async_trait]
impl Client for ReloadingPublisher<Arc<dyn Client>> {
    async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        self.publishers().remove(0).diagnose().await
    }

    fn fault(&self) -> Option<String> {
        let faults: Option<Vec<_>> = self.publishers().iter().map(|client| client.fault()).collect();
        faults?.into_iter().next()
    }

    async fn terminated(&self) -> String {
        loop {
            // Waiting for one client without a limit would keep it open after it is replaced.
            let client = self.publishers().remove(0);
            if let Ok(reason) = tokio::time::timeout(Duration::from_secs(1), client.terminated()).await {
                return reason;
            }
        }
    }

    #[cfg(feature = "otel")]
    fn reloaded_url(&self) -> Option<Secret> {
        (posthaste::Publisher::revision(self) > 0).then(|| self.url())?
    }

    async fn close(&self) {
        futures_util::future::join_all(self.stop().iter().map(|client| client.close())).await;
    }
}
