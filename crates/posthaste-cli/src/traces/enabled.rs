//! Starts and ends the export.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::InstrumentationScope;
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use posthaste::Publisher;
use tokio::task::JoinHandle;

use super::publisher::Traced;
use super::queue;
use super::settings::Settings;
use super::transport::Transport;
use super::variables::is_requested;
use crate::destinations::Kind;
use crate::warnings;

/// The longest that the remaining spans delay the exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The process's export of spans, or `None` if it is off.
#[derive(Default)]
pub(crate) struct Traces(Option<Export>);

struct Export {
    provider: SdkTracerProvider,
    task: JoinHandle<()>,
}

impl Traces {
    /// Starts the export if the variables ask for it. Does not connect.
    pub(crate) fn start() -> Self {
        Self(configure().map(|(settings, transport)| {
            let collector = settings.collector.origin();
            let protocol = settings.collector.protocol_name();
            tracing::info!(collector, protocol, "exporting traces");
            let (queue, task) = queue::start(settings.batches, transport);
            let provider = SdkTracerProvider::builder().with_sampler(settings.sampler);
            Export { provider: provider.with_span_processor(queue).build(), task }
        }))
    }

    /// Makes a publisher record spans. Returns it unchanged if the export is off.
    pub(crate) fn wrap(&self, publisher: Arc<dyn Publisher>, name: &str, kind: &Kind) -> Arc<dyn Publisher> {
        let Some(Export { provider, .. }) = &self.0 else { return publisher };
        let scope = InstrumentationScope::builder("posthaste").with_version(env!("CARGO_PKG_VERSION"));
        Arc::new(Traced::new(publisher, name, kind.system, provider.tracer_with_scope(scope.build())))
    }

    /// Exports the remaining spans within [`FLUSH_TIMEOUT`].
    pub(crate) async fn finish(self) {
        let Some(Export { provider, mut task }) = self.0 else { return };
        // This only closes the queue, which cannot fail.
        let _ = provider.shutdown();
        if tokio::time::timeout(FLUSH_TIMEOUT, &mut task).await.is_err() {
            task.abort();
            tracing::warn!("the trace collector did not answer in time; the remaining spans are dropped");
        }
    }
}

/// Warns about invalid variables. Does not connect.
pub(crate) fn check() {
    configure();
}

fn configure() -> Option<(Settings, Transport)> {
    if !is_requested() {
        return None;
    }
    let configured = Settings::from_environment().and_then(|settings| {
        let transport = Transport::new(&settings.collector, &settings.resource)?;
        Ok((settings, transport))
    });
    configured.map_err(|cause| warnings::add(format!("traces are not exported: {cause}"))).ok()
}
