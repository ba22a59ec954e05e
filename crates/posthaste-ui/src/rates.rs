//! Rates of publishes, failures and dead letters, from the cumulative counts in the relays' reports.

use std::collections::HashMap;
use std::time::Duration;

use posthaste::StoredReport;
use tokio::time::Instant;

/// Two readings with equal counts that are closer than this are the same report. A report's time is derived from its
/// age, so readings of one report differ by the duration of a query.
const MIN_REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Published, failed and dead, per second.
pub(crate) type Rates = [f64; 3];

#[derive(Default)]
pub(crate) struct RateMeter {
    relays: HashMap<String, Reading>,
}

#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    counts: [u64; 3],
    /// The rates between the previous report and this one. They apply until the next report, because samples can be
    /// more frequent than reports.
    rates: Option<Rates>,
}

impl RateMeter {
    /// Returns the sum over all relays, or `None` if a relay has not reported twice yet.
    pub(crate) fn update(&mut self, reports: &[StoredReport], now: Instant) -> Option<Rates> {
        let read = |stored: &StoredReport| {
            let add =
                |sum: [u64; 3], new: [u64; 3]| [0, 1, 2].map(|index| sum[index].saturating_add(new[index]));
            let counts = stored
                .report
                .destinations
                .iter()
                .map(|it| [it.published, it.failed, it.dead])
                .fold([0; 3], add);
            let at = now.checked_sub(stored.age).unwrap_or(now);
            // A first report is only a baseline: the relay may have counted for long before it, or had no lease.
            let Some(last) = self.relays.get(&stored.relay) else {
                return Reading { at, counts, rates: None };
            };
            if last.counts == counts && at - last.at < MIN_REPORT_INTERVAL {
                return *last;
            }
            let seconds = (at - last.at).max(MIN_REPORT_INTERVAL).as_secs_f64();
            let rates =
                [0, 1, 2].map(|index| counts[index].saturating_sub(last.counts[index]) as f64 / seconds);
            Reading { at, counts, rates: Some(rates) }
        };
        self.relays = reports.iter().map(|stored| (stored.relay.clone(), read(stored))).collect();
        self.relays.values().try_fold([0.0; 3], |sum, reading| {
            reading.rates.map(|rates| [0, 1, 2].map(|index| sum[index] + rates[index]))
        })
    }
}
