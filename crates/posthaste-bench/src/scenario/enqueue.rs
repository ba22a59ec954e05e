//! The throughput of producers.

use std::sync::Arc;

use crate::backend::Table;
use crate::trial::Trial;
use crate::{Assignment, Error, Gauge, Run, produce};

pub(super) async fn run(trial: &Trial<'_>, table: Table) -> Result<Run, Error> {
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
