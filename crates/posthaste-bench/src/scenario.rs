//! The scenarios, and the baselines that each is compared with.

mod baseline;
mod fan_out;
pub(crate) mod history;
mod outbox;
pub(crate) mod server_load;
pub(crate) mod stand_in;

use std::time::Duration;

use crate::backend::Table;
use crate::trial::Trial;
use crate::{Error, Gauge, Generator, Run};

/// What a benchmark measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scenario {
    /// Producers fill an outbox.
    Enqueue,
    /// Relays empty a full outbox.
    Drain,
    /// Producers and relays run together.
    Mixed,
    /// The database inserts and updates rows without an outbox.
    Baseline,
    /// Relays have no work for the given time.
    Idle(Duration),
    /// Producers run for the given time at each of the load's [rates](crate::Load::rates), with and without relays.
    ServerLoad(Duration),
    /// An outbox retains a week of this many messages, and then ten times as many.
    History(u64),
}

impl Scenario {
    /// Whether the scenario publishes messages.
    pub fn publishes(self) -> bool {
        matches!(self, Self::Drain | Self::Mixed | Self::ServerLoad(_))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Enqueue => "enqueue",
            Self::Drain => "drain",
            Self::Mixed => "mixed",
            Self::Baseline => "floor",
            Self::Idle(_) => "idle",
            Self::ServerLoad(_) => "load",
            Self::History(_) => "history",
        }
    }

    /// Installs the additions, warms up, and measures the scenario and its baselines.
    pub(crate) async fn run(self, trial: &Trial<'_>, baselines_first: bool) -> Result<Run, Error> {
        for addition in trial.load().all_additions() {
            trial.backend.store()?.apply_addition(addition).await?;
        }

        if let (Self::Enqueue | Self::Drain | Self::Mixed, Some(load)) = (self, trial.load().for_warm_up()) {
            let warm_up = Trial::new(trial.settings, trial.backend, Generator::new(load)?);
            self.measure(&warm_up, baselines_first).await?;
            if trial.load().velmie_stand_in {
                stand_in::run(&warm_up).await?;
            }
        }
        let earlier = if baselines_first { self.baselines(trial).await? } else { Vec::new() };
        let mut run = self.measure(trial, baselines_first).await?;
        let baselines = if baselines_first { earlier } else { self.baselines(trial).await? };
        run.compare_with_all(baselines);
        Ok(run)
    }

    async fn measure(self, trial: &Trial<'_>, baselines_first: bool) -> Result<Run, Error> {
        match self {
            Self::Enqueue => outbox::enqueue(trial, Table::Outbox).await,
            Self::Drain if trial.load().fan_out.is_some() => fan_out::drain(trial).await,
            Self::Drain => outbox::drain(trial).await,
            Self::Mixed => outbox::mixed(trial).await,
            Self::Idle(duration) => outbox::idle(trial, duration).await,
            Self::ServerLoad(duration) => Box::pin(server_load::run(trial, duration, baselines_first)).await,
            Self::History(rows) => Box::pin(history::run(trial, rows, baselines_first)).await,
            Self::Baseline => {
                let gauge = Gauge::start();
                let baselines = [baseline::insert(trial).await?, baseline::update(trial).await?];
                let mut run = Run { per_second: 0.0, ..gauge.stop(trial.load().messages()) };
                run.compare_with_all(baselines);
                Ok(run)
            }
        }
    }

    /// Returns the name and the measurements of each baseline.
    async fn baselines(self, trial: &Trial<'_>) -> Result<Vec<(String, Run)>, Error> {
        let load = trial.load();
        Ok(match (self, trial.settings.destination) {
            _ if !trial.settings.baselines || load.degraded.is_some() => Vec::new(),
            (Self::Drain, _) if load.velmie_stand_in => stand_in::run(trial).await?,
            (Self::Drain, _) if load.fan_out.is_some() => {
                vec![("one destination".to_owned(), outbox::drain(trial).await?)]
            }
            (Self::Drain, None) => vec![baseline::update(trial).await?],
            (Self::Drain, Some(to)) => {
                vec![baseline::update(trial).await?, baseline::publish(trial, &to.baseline).await?]
            }
            // At a fixed rate, throughput measures nothing.
            (Self::Mixed, _) if load.rate.is_some() => Vec::new(),
            (Self::Enqueue | Self::Mixed, _) => vec![baseline::insert(trial).await?],
            (Self::Baseline | Self::Idle(_) | Self::ServerLoad(_) | Self::History(_), _) => Vec::new(),
        })
    }
}
