//! Creates and registers counters and histograms.

use std::fmt::Debug;
use std::hash::Hash;

use prometheus_client::encoding::{EncodeLabelSet, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

/// In seconds, from a fast local broker to one that is close to timing out.
pub(super) const DURATION_BUCKETS: [f64; 15] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
/// In seconds. The range is wider because it includes the time in the backlog.
pub(super) const END_TO_END_BUCKETS: [f64; 15] =
    [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0];

pub(super) type Counters<L> = Family<L, Counter>;
pub(super) type Histograms = Family<ByDestination, Histogram, fn() -> Histogram>;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct ByDestination {
    pub(super) destination: String,
}

pub(super) fn counter(registry: &mut Registry, name: &str, help: &str) -> Counter {
    let counter = Counter::default();
    registry.register(name, help, AlwaysExported(counter.clone()));
    counter
}

pub(super) fn counters<L>(registry: &mut Registry, name: &str, help: &str) -> Counters<L>
where
    L: EncodeLabelSet + Clone + Debug + Eq + Hash + Send + Sync + 'static,
{
    let family = Counters::<L>::default();
    registry.register(name, help, AlwaysExported(family.clone()));
    family
}

pub(super) fn histogram(registry: &mut Registry, name: &str, help: &str) -> Histogram {
    let histogram = Histogram::new(DURATION_BUCKETS);
    registry.register_with_unit(name, help, Unit::Seconds, AlwaysExported(histogram.clone()));
    histogram
}

pub(super) fn histograms(
    registry: &mut Registry,
    name: &str,
    help: &str,
    new: fn() -> Histogram,
) -> Histograms {
    let family = Histograms::new_with_constructor(new);
    registry.register_with_unit(name, help, Unit::Seconds, AlwaysExported(family.clone()));
    family
}

/// Exports a family even while it has no samples, so that dashboards and alerts can distinguish "no data yet" from "no
/// such metric".
#[derive(Debug)]
struct AlwaysExported<M>(M);

impl<M: EncodeMetric> EncodeMetric for AlwaysExported<M> {
    fn encode(&self, encoder: MetricEncoder<'_>) -> Result<(), std::fmt::Error> {
        self.0.encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        self.0.metric_type()
    }
}
