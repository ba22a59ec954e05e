//! The resource use of relays without work.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::recorder::Recorder;
use crate::relays::Relays;
use crate::trial::Trial;
use crate::{Error, Gauge, Ledger, Run};

pub(super) async fn run(trial: &Trial<'_>, duration: Duration) -> Result<Run, Error> {
    let relays = Relays::new(trial, &Recorder::new(Arc::new(Ledger::new(0)), trial.benchmark))?;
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
