//! The interface that each kind of destination implements.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Error, Finding, PublishError, Publisher, async_trait};
use posthaste_connect::Parameters;

use super::setting::{COMMON, Setting};
use crate::failure::Failure;

/// Validates a destination without connecting to it.
type Configure = fn(Spec<'_>) -> Result<Box<dyn Config>, Error>;

/// A kind of destination.
pub(crate) struct Kind {
    /// The name in messages, such as `RabbitMQ`.
    pub(crate) name: &'static str,
    /// Its URL schemes. The first one identifies it in reports.
    pub(crate) schemes: &'static [&'static str],
    /// A typical value of `--to`.
    pub(crate) example: &'static str,
    /// Its configuration keys, in groups. A key that several kinds share must have one type.
    pub(crate) settings: &'static [&'static [Setting]],
    pub(crate) configure: Configure,
}

impl Kind {
    /// Its configuration keys, including those that every kind accepts.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &'static Setting> + use<> {
        self.settings.iter().copied().flatten().chain(COMMON)
    }
}

/// The unvalidated settings of a destination.
pub(crate) struct Spec<'a> {
    #[allow(dead_code, reason = "only the destinations that are Cargo features read it")]
    pub(crate) url: &'a str,
    /// The kind's settings from the file, the environment and `--set`. They override the URL's parameters.
    pub(crate) settings: Parameters,
    /// The publisher must end every attempt within this time.
    pub(crate) publish_timeout: Duration,
}

/// A validated destination.
#[async_trait]
pub(crate) trait Config: Send + Sync {
    /// Creates the publisher. It succeeds even if the server is down.
    fn start(&self) -> Result<Arc<dyn Client>, Failure>;

    /// Settings that are accepted but not applied as specified.
    fn warnings(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Runs [`Client::diagnose`] on a temporary connection, without publishing or changing anything.
    async fn probe(&self) -> Result<Vec<Finding>, Failure> {
        check_and_close(self.start()?).await
    }

    /// Creates the publishers for a benchmark. A kind may redirect them to a temporary resource with the given name.
    async fn start_benchmark(&self, _name: &str) -> Result<BenchmarkClients, Failure> {
        let client = self.start()?;
        Ok(BenchmarkClients { baseline: client.clone(), client })
    }
}

/// The publishers of a benchmark.
pub(crate) struct BenchmarkClients {
    /// Used by the relay.
    pub(crate) client: Arc<dyn Client>,
    /// Measured without a relay or database, for comparison.
    pub(crate) baseline: Arc<dyn Client>,
}

/// A running publisher.
#[async_trait]
pub(crate) trait Client: Publisher {
    /// As [`Publisher::probe`], and also returns risks and what could not be verified.
    async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        self.probe().await.map(|()| Vec::new())
    }

    /// A known reason why publishing would fail now, for `/readyz`. Does no I/O.
    fn fault(&self) -> Option<String> {
        None
    }

    /// Completes with the reason once publishing has failed permanently, which stops the relay.
    async fn terminated(&self) -> String {
        std::future::pending().await
    }

    /// The URL that is in use, if the destination's files have been reloaded.
    #[cfg(feature = "otel")]
    fn reloaded_url(&self) -> Option<posthaste_connect::Secret> {
        None
    }

    /// Closes the connections. May be called more than once.
    async fn close(&self) {}
}

pub(super) async fn check_and_close(client: Arc<dyn Client>) -> Result<Vec<Finding>, Failure> {
    let result = client.diagnose().await;
    client.close().await;
    result.map_err(|error| Failure::failed(error.reason()))
}
