//! The interface of a build without the `otel` feature.

use std::sync::Arc;

use posthaste::Publisher;

use super::variables::is_requested;
use crate::destinations::Kind;
use crate::warnings;

#[derive(Default)]
pub(crate) struct Traces(());

#[expect(clippy::unused_self, reason = "the same interface as with the feature")]
impl Traces {
    pub(crate) fn start() -> Self {
        check();
        Self(())
    }

    pub(crate) fn wrap(
        &self,
        publisher: Arc<dyn Publisher>,
        _name: &str,
        _kind: &Kind,
    ) -> Arc<dyn Publisher> {
        publisher
    }

    pub(crate) fn finish(self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

/// Warns if the variables ask for traces.
pub(crate) fn check() {
    if is_requested() {
        let text = "traces are not exported: this binary was built without the `otel` feature; run \
            `cargo install --locked --path crates/posthaste-cli --features otel`, or set OTEL_TRACES_EXPORTER=none";
        warnings::add(text.to_owned());
    }
}
