//! Latency percentiles.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Nearest-rank percentiles, in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Latency {
    /// The median.
    pub p50_ms: f64,
    /// The 95th percentile.
    pub p95_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The maximum.
    pub max_ms: f64,
}

impl Latency {
    /// Summarizes samples, with a resolution of one microsecond. Returns `None` if there are none.
    pub fn of(samples: impl IntoIterator<Item = Duration>) -> Option<Self> {
        let mut samples: Vec<_> = samples.into_iter().map(micros).collect();
        samples.sort_unstable();
        let at = |percent: usize| {
            Some(samples[(samples.len() * percent).div_ceil(100).checked_sub(1)?] as f64 / 1e3)
        };
        Some(Self { p50_ms: at(50)?, p95_ms: at(95)?, p99_ms: at(99)?, max_ms: at(100)? })
    }
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { p50_ms, p95_ms, p99_ms, max_ms } = self;
        write!(f, "p50 {p50_ms:.2} ms, p95 {p95_ms:.2} ms, p99 {p99_ms:.2} ms, max {max_ms:.2} ms")
    }
}

pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_observed_samples() {
        let latency = Latency::of((1..=200).rev().map(Duration::from_millis)).unwrap();
        assert_eq!(latency, Latency { p50_ms: 100.0, p95_ms: 190.0, p99_ms: 198.0, max_ms: 200.0 });
        let one = Latency { p50_ms: 5.0, p95_ms: 5.0, p99_ms: 5.0, max_ms: 5.0 };
        assert_eq!(Latency::of([Duration::from_millis(5)]), Some(one));
        assert_eq!(Latency::of([]), None);
    }
}
