//! The throughput of relays on a full outbox.

use std::sync::Arc;

use crate::recorder::Recorder;
use crate::relays::Relays;
use crate::trial::Trial;
use crate::{Error, Gauge, Run};

pub(super) async fn run(trial: &Trial<'_>) -> Result<Run, Error> {
    let (load, expected) = (trial.load(), trial.generator.deliverable());
    let open_transactions = trial.prepare(load.messages()).await?;
    let ledger = Arc::new(trial.generator.ledger(true));
    let recorder = Recorder::new(ledger.clone(), trial.benchmark);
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
