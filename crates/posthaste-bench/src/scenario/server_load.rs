//! The load on the server at fixed message rates, with and without a relay.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::stand_in;
use crate::backend::{Counters, Table, growth};
use crate::producers::produce_and_keep;
use crate::recorder::Recorder;
use crate::relays::Relays;
use crate::trial::Trial;
use crate::{Assignment, Cost, Error, Gauge, Generator, Latency, Ledger, Load, RateCost, Run, Usage, Writer};

/// A producer below this share of the requested rate causes a warning.
const MIN_ACHIEVED_SHARE: f64 = 0.95;

#[derive(Clone, Copy)]
enum System {
    Posthaste,
    StandIn,
}

/// One measurement: a producer at a fixed rate, on an empty table.
#[derive(Clone, Copy)]
struct Phase {
    system: System,
    has_relay: bool,
    rate: NonZeroU64,
    /// The number of messages before the measurement.
    warm_up: NonZeroU64,
    measured: u64,
}

/// The number of messages that cover `duration` at `rate`.
pub(crate) fn messages_in(duration: Duration, rate: NonZeroU64) -> NonZeroU64 {
    let messages = duration.as_millis().saturating_mul(rate.get().into()).div_ceil(1_000);
    NonZeroU64::new(messages.try_into().unwrap_or(u64::MAX)).unwrap_or(NonZeroU64::MIN)
}

pub(super) async fn run(trial: &Trial<'_>, duration: Duration, producer_first: bool) -> Result<Run, Error> {
    let (load, gauge, mut rates) = (trial.load(), Gauge::start(), Vec::new());
    for &rate in &load.rates {
        trial.settings.reporter.status(&format!("measuring at {rate} msgs/s"));
        let (warm_up, measured) = (messages_in(duration / 5, rate), messages_in(duration, rate).get());
        let cost_of = async |system| {
            let phase = |has_relay| Phase { system, has_relay, rate, warm_up, measured };
            let first = phase(!producer_first).measure(trial).await?;
            let second = phase(producer_first).measure(trial).await?;
            let ((producer, _), (with_relay, latency)) =
                if producer_first { (first, second) } else { (second, first) };
            Ok::<_, Error>(Cost::new(producer, with_relay, latency))
        };
        let posthaste = cost_of(System::Posthaste).await?;
        let velmie_stand_in = if load.velmie_stand_in { Some(cost_of(System::StandIn).await?) } else { None };
        rates.push(RateCost { rate: rate.get(), posthaste, velmie_stand_in });
    }
    Ok(Run { rates, per_second: 0.0, ..gauge.stop(load.messages()) })
}

impl Phase {
    async fn measure(self, trial: &Trial<'_>) -> Result<(Usage, Option<Latency>), Error> {
        // PostgreSQL's transaction count is exact only after sessions have ended, so it includes the start-up, the warm-up
        // and the shutdown. A phase without measured messages shows how many transactions those take.
        let start = trial.backend.transactions().await?;
        if start.is_some() {
            Self { measured: 0, ..self }.run(trial).await?;
        }
        let middle = trial.backend.transactions().await?;
        let (mut usage, latency) = self.run(trial).await?;
        let end = trial.backend.transactions().await?;
        let achieved = usage.messages_per_second.unwrap_or_default();
        usage.transactions_per_second = growth(middle, end)
            .zip(growth(start, middle))
            .map(|(all, overhead)| (all - overhead).max(0.0) / self.measured as f64 * achieved);
        if achieved < self.rate.get() as f64 * MIN_ACHIEVED_SHARE {
            let text = format!("enqueued only {achieved:.0} of {} msgs/s; raise --producers", self.rate);
            trial.settings.reporter.warn(&text);
        }
        Ok((usage, latency))
    }

    /// Produces the messages, checks their delivery, and empties the table.
    async fn run(self, parent: &Trial<'_>) -> Result<(Usage, Option<Latency>), Error> {
        let messages = self.warm_up.saturating_add(self.measured);
        let load = Load { messages, rate: Some(self.rate), ..parent.load().clone() };
        let trial = &Trial::new(parent.settings, parent.backend, Generator::new(load)?);
        // Overlapping transactions of one key have no defined order.
        let ledger = Arc::new(trial.generator.ledger(trial.load().producers.get() == 1).with_times());
        let expected = if self.has_relay { messages.get() } else { 0 };
        let produce = async |writers| {
            let usage = self.produce(trial, writers, &ledger).await?;
            ledger.wait_for(expected).await;
            Ok(usage)
        };
        let work = async {
            match self.system {
                System::Posthaste => {
                    let work = produce(trial.writers(Table::Outbox).await?);
                    let usage = if self.has_relay {
                        let relays = Relays::new(trial, &Recorder::new(ledger.clone(), trial))?;
                        relays.start_and_run_during(work).await?
                    } else {
                        work.await?
                    };
                    ledger.check(expected)?;
                    trial.check_and_clear(expected).await.map(|()| usage)
                }
                System::StandIn => {
                    let usage =
                        stand_in::run_during(trial, self.has_relay.then_some(&ledger), produce).await?;
                    ledger.check(expected).map(|()| usage)
                }
            }
        };
        let usage = if self.has_relay {
            trial.watch(messages.get(), "published", || ledger.delivered(), Box::pin(work)).await?
        } else {
            trial.watch(messages.get(), "enqueued (baseline)", || ledger.committed(), Box::pin(work)).await?
        };
        Ok((usage, ledger.latency(self.warm_up.get())))
    }

    /// Produces the messages, and measures from the end of the warm-up.
    async fn produce(
        self,
        trial: &Trial<'_>,
        writers: Vec<Box<dyn Writer>>,
        ledger: &Arc<Ledger>,
    ) -> Result<Usage, Error> {
        let (backend, started) = (trial.backend, Instant::now());
        // Samples are taken halfway between two messages.
        let after_messages = async |count: u64| {
            sleep_until(started + Duration::from_secs_f64((count as f64 - 0.5) / self.rate.get() as f64))
                .await;
            while ledger.committed() < count {
                sleep(Duration::from_millis(1)).await;
            }
        };
        let sample = async {
            after_messages(self.warm_up.get()).await;
            // The queries for the counters are outside the interval of the CPU times.
            let (before, counted_from) = (backend.activity().await?, Instant::now());
            let (cpu_before, committed, gauge) = (backend.server_cpu(), ledger.committed(), Gauge::start());
            after_messages(trial.load().messages()).await;
            let (process, cpu_after) = (gauge.stop(ledger.committed() - committed), backend.server_cpu());
            let (after, seconds) = (backend.activity().await?, counted_from.elapsed().as_secs_f64());
            let per_second = |counter: fn(&Counters) -> Option<u64>| {
                Some(growth(counter(&before), counter(&after))? / seconds)
            };
            Ok(Usage {
                messages_per_second: Some(process.per_second),
                server_cpu_cores: growth(cpu_before, cpu_after).map(|micros| micros / 1e6 / process.seconds),
                process_cpu_cores: Some(process.cpu_seconds / process.seconds),
                statements_per_second: per_second(|it| it.statements),
                transactions_per_second: None,
                log_bytes_per_second: per_second(|it| it.log_bytes),
                binlog_bytes_per_second: per_second(|it| it.binlog_bytes),
            })
        };
        // The writers stay connected until the last sample is taken.
        let producers = produce_and_keep(writers, Assignment::Shared, &trial.generator, ledger);
        Ok(tokio::try_join!(producers, sample)?.1)
    }
}
