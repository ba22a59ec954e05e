//! The latency from commit to publish while producers and relays run together.

use std::sync::Arc;

use crate::backend::Table;
use crate::recorder::Recorder;
use crate::relays::Relays;
use crate::trial::Trial;
use crate::{Assignment, Error, Gauge, Run, produce};

pub(super) async fn run(trial: &Trial<'_>) -> Result<Run, Error> {
    let (load, expected) = (trial.load(), trial.generator.deliverable());
    let open_transactions = trial.prepare(0).await?;
    // Overlapping transactions of one key have no defined order.
    let ledger = Arc::new(trial.generator.ledger(load.producers.get() == 1).with_times());
    let before = trial.backend.counters(0).await?;
    let writers = trial.writers(Table::Outbox).await?;
    let relays = Relays::new(trial, &Recorder::new(ledger.clone(), trial.benchmark))?;
    let work = async {
        let gauge = Gauge::start();
        let enqueue_latency = produce(writers, Assignment::Shared, &trial.generator, &ledger).await?;
        ledger.wait_for(expected).await;
        Ok(Run { enqueue_latency, ..gauge.stop(expected) })
    };
    let work = async {
        // A relay needs dozens of round trips to start, which would determine the high percentiles.
        if trial.benchmark.round_trip.is_some() && load.degraded.is_none() {
            relays.start_and_run_during(work).await
        } else {
            relays.run_during(work).await
        }
    };
    let run = trial.watch(expected, "published", || ledger.delivered(), work).await?;
    ledger.check(expected)?;
    drop(open_transactions);
    let after = trial.backend.counters(load.messages() + load.committed_backlog() + expected).await?;
    trial.check_and_clear(expected).await?;
    // A starting relay scans the backlog once. Skipping the first fifth of the messages measures the steady state.
    let first = if load.backlog() > 0 { load.messages() / 5 } else { 0 };
    Ok(Run { latency: ledger.latency(first), ..run.with_server_cost(&before, &after) })
}
