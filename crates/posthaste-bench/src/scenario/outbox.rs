//! The scenarios that measure an outbox once per run.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::backend::Table;
use crate::recorder::Recorder;
use crate::relays::Relays;
use crate::trial::Trial;
use crate::{Assignment, Error, Gauge, Ledger, Run, produce};

/// Measures the throughput of producers.
pub(super) async fn enqueue(trial: &Trial<'_>, table: Table) -> Result<Run, Error> {
    let (messages, ledger) = (trial.load().messages(), Arc::new(trial.generator.ledger(false)));
    let before = trial.backend.counters(0).await?;
    let writers = trial.writers(table).await?;
    let what = if table == Table::Bare { "inserted (baseline)" } else { "enqueued" };
    let gauge = Gauge::start();
    let work = produce(writers, Assignment::Shared, &trial.generator, &ledger);
    let latency = trial.watch(messages, what, || ledger.committed(), work).await?;
    let run = Run { latency, ..gauge.stop(messages) };
    let after = trial.backend.counters(messages).await?;
    match table {
        Table::Outbox => trial.check_and_clear(0).await?,
        Table::Bare => trial.backend.clear().await?,
    }
    Ok(run.with_server_cost(&before, &after))
}

/// Measures the throughput of relays on a full outbox.
pub(super) async fn drain(trial: &Trial<'_>) -> Result<Run, Error> {
    let (load, expected) = (trial.load(), trial.generator.deliverable());
    let open_transactions = trial.prepare(load.messages()).await?;
    let ledger = Arc::new(trial.generator.ledger(true));
    let recorder = Recorder::new(ledger.clone(), trial);
    let before = trial.backend.counters(0).await?;
    let relays = Relays::new(trial, &recorder)?;
    let gauge = Gauge::start();
    let work = async {
        if load.degraded.is_none() {
            return relays.drain().await;
        }
        // A relay's drain would not wait for retries.
        let delivered = async {
            ledger.wait_for(expected).await;
            Ok(())
        };
        relays.run_during(delivered).await
    };
    trial.watch(expected, "published", || ledger.delivered(), work).await?;
    let run = gauge.stop(expected);
    ledger.check(expected)?;
    drop(open_transactions);
    let after = trial.backend.counters(load.messages() + load.committed_backlog() + expected).await?;
    trial.check_and_clear(expected).await?;
    Ok(Run { latency: recorder.latency(), ..run.with_server_cost(&before, &after) })
}

/// Measures the latency from commit to publish while producers and relays run together.
pub(super) async fn mixed(trial: &Trial<'_>) -> Result<Run, Error> {
    let (load, expected) = (trial.load(), trial.generator.deliverable());
    let open_transactions = trial.prepare(0).await?;
    // Overlapping transactions of one key have no defined order.
    let ledger = Arc::new(trial.generator.ledger(load.producers.get() == 1).with_times());
    let before = trial.backend.counters(0).await?;
    let writers = trial.writers(Table::Outbox).await?;
    let relays = Relays::new(trial, &Recorder::new(ledger.clone(), trial))?;
    let work = async {
        let gauge = Gauge::start();
        let enqueue_latency = produce(writers, Assignment::Shared, &trial.generator, &ledger).await?;
        ledger.wait_for(expected).await;
        Ok(Run { enqueue_latency, ..gauge.stop(expected) })
    };
    let work = async {
        // A relay needs dozens of round trips to start, which would determine the high percentiles.
        if trial.settings.round_trip.is_some() && load.degraded.is_none() {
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

/// Measures the resource use of relays without work.
pub(super) async fn idle(trial: &Trial<'_>, duration: Duration) -> Result<Run, Error> {
    let relays = Relays::new(trial, &Recorder::new(Arc::new(Ledger::new(0)), trial))?;
    let work = async {
        // Excludes the relays' start-up.
        sleep(duration / 5).await;
        let before = trial.backend.counters(0).await?;
        let gauge = Gauge::start();
        sleep(duration).await;
        let run = gauge.stop(0);
        Ok(run.with_server_cost(&before, &trial.backend.counters(0).await?))
    };
    relays.run_during(work).await
}
