//! Repeated runs of one scenario, each on a new backend.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use posthaste_connect::pool::PasswordProvider;

use crate::load::MAX_MESSAGES;
use crate::round_trip::Network;
use crate::scenario::{history, server_load, stand_in};
use crate::trial::{Settings, Trial};
use crate::{Database, Destination, Error, Generator, Load, Report, Reporter, Run, Scenario};

/// A scenario and its parameters.
#[non_exhaustive]
pub struct Benchmark {
    /// Where the relays publish. By default, messages are checked and discarded.
    pub destination: Option<Destination>,
    /// Whether baselines are measured. The default is `true`.
    pub baselines: bool,
    /// The relays' poll interval, if it is not their default.
    pub poll_interval: Option<Duration>,
    /// The round trip between the relays and the server, which a proxy simulates. The server must be on this machine.
    pub round_trip: Option<Duration>,
    /// Supplies the password of each new database connection.
    pub password: Option<PasswordProvider>,
    scenario: Scenario,
    reporter: Arc<dyn Reporter>,
    generator: Arc<Generator>,
}

impl Benchmark {
    /// Creates a benchmark.
    ///
    /// # Errors
    /// [`Error::InvalidInput`] if the load is invalid or has options that do not apply to the scenario.
    pub fn new(scenario: Scenario, mut load: Load, reporter: Arc<dyn Reporter>) -> Result<Self, Error> {
        if load.degraded.is_some() && !matches!(scenario, Scenario::Drain | Scenario::Mixed) {
            return Err(Error::invalid("--degraded applies only to `bench drain` and `bench mixed`"));
        }
        if load.velmie_stand_in && !matches!(scenario, Scenario::Drain | Scenario::ServerLoad(_)) {
            return Err(Error::invalid("--velmie-stand-in applies only to `bench drain` and `bench load`"));
        }
        if load.fan_out.is_some() && scenario != Scenario::Drain {
            return Err(Error::invalid("--fan-out applies only to `bench drain`"));
        }
        if let Scenario::History(rows) = scenario {
            history::validate(rows, &load)?;
        }
        if let Scenario::ServerLoad(duration) = scenario {
            let messages = load.rates.iter().map(|rate| server_load::messages_in(duration, *rate).get());
            // Each rate has its own warm-up, of up to a fifth of its messages.
            let max = MAX_MESSAGES / 2;
            load.warm_up = 0;
            load.messages = NonZeroU64::new(messages.fold(0, u64::saturating_add))
                .filter(|messages| messages.get() <= max)
                .ok_or_else(|| {
                    Error::invalid(format!("--rates and --for must amount to 1 to {max} messages"))
                })?;
        }
        Ok(Self {
            destination: None,
            baselines: true,
            poll_interval: None,
            round_trip: None,
            password: None,
            scenario,
            reporter,
            generator: Generator::new(load)?,
        })
    }

    /// Runs the benchmark as often as its load specifies. It needs Tokio's multi-threaded runtime.
    ///
    /// # Errors
    /// If the database does not support the load or fails, a message is not delivered exactly once and in order, or `stop`
    /// completes.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the temporary schema, database or file behind. Use `stop` instead.
    pub async fn run(&self, database: &Database, stop: impl Future<Output = ()>) -> Result<Report, Error> {
        tokio::pin!(stop);
        let load = &self.generator.load;
        let (mut runs, mut backends, mut server) = (Vec::new(), Vec::new(), String::new());
        let network = tokio::select! {
            network = Box::pin(self.network(database)) => network?,
            () = &mut stop => return Err(Error::failed("interrupted")),
        };
        let relay_url = network.as_ref().map_or_else(|| database.url(), |network| network.url.clone());
        let mut has_server_cpu = true;
        for repeat in 0..load.repeats.get() {
            let (backend, name) = database.create_backend(load, &relay_url, self.password.as_ref()).await?;
            has_server_cpu &= backend.server_cpu().is_some();
            self.reporter.status(&format!("working in {name}"));
            let trial = Trial::new(self.settings(), &*backend, self.generator.clone());
            // Alternating the order cancels out a drift in the machine's speed.
            let work =
                async { Ok((backend.version().await?, self.scenario.run(&trial, repeat % 2 == 0).await?)) };
            let result = tokio::select! {
                result = Box::pin(work) => result,
                () = &mut stop => Err(Error::failed("interrupted; the benchmark's temporary data was removed")),
            };
            let removed = backend.remove().await;
            let (version, run) = result?;
            removed?;
            server = version;
            runs.push(run);
            backends.push(name);
        }
        let mut median =
            Run::median(&runs).ok_or_else(|| Error::failed("a result is not a finite number"))?;
        if load.velmie_stand_in {
            stand_in::add_best(&mut median);
        }
        let to = self.destination.as_ref().map_or("null", |destination| destination.name).to_owned();
        Ok(Report {
            benchmark: self.scenario.name().to_owned(),
            server,
            to,
            backends,
            load: load.clone(),
            poll_interval_ms: self.poll_interval.map(|interval| interval.as_secs_f64() * 1e3),
            round_trip: network.map(|network| network.round_trip),
            server_cpu_unavailable: (!has_server_cpu).then(|| database.why_no_server_cpu().to_owned()),
            median,
            runs,
        })
    }

    fn settings(&self) -> Settings<'_> {
        Settings {
            destination: self.destination.as_ref(),
            baselines: self.baselines,
            poll_interval: self.poll_interval,
            round_trip: self.round_trip,
            reporter: &self.reporter,
        }
    }

    async fn network(&self, database: &Database) -> Result<Option<Network>, Error> {
        let Some(round_trip) = self.round_trip else { return Ok(None) };
        Network::start(database, round_trip, self.password.as_ref()).await.map(Some)
    }
}
