//! A seeded simulation of several relays on one outbox, under faults, on virtual time.
//!
//! The seed determines the workload, the relay settings, the store's behaviour and every fault. An oracle that watches
//! only the public API checks order, progress and resource bounds while the faults last.
//!
//! A failure reports the seed, the configuration and the relevant history. Set `POSTHASTE_HISTORY` to get all of it.

mod config;
mod database;
mod faulty_store;
mod history;
mod memory_meter;
mod oracle;
mod publisher;
mod random_run;
mod scenarios;
mod sequence;
mod workload;
mod world;

use std::sync::Arc;

use self::config::{Config, Profile};
pub use self::scenarios::Scenario;
use self::world::World;

/// Which faults a simulation injects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(alias = "fault profile")]
pub enum Weather {
    /// Nothing fails: every message must be published exactly once.
    Calm,
    /// Destinations fail and rows vanish: no acknowledged message may be published again.
    Rough,
    /// Relays also crash, leases expire, and the store fails, stalls and fails over: at least once, in order.
    Storm,
}

/// Runs the simulation of one seed.
///
/// # Errors
/// The violated guarantee and the history that led to it.
///
/// # Panics
/// If the Tokio runtime cannot be created.
pub fn simulate(weather: Weather, seed: u64) -> Result<(), String> {
    on_virtual_time(Config::random(weather, seed), random_run::run).map(drop)
}

/// Runs the simulation of many seeds.
///
/// # Panics
/// If a guarantee is violated. The message names the seed, which [`simulate`] replays.
pub fn simulate_seeds(weather: Weather, seeds: std::ops::Range<u64>) {
    for seed in seeds {
        if let Err(violation) = simulate(weather, seed) {
            panic!("seed {seed} ({weather:?}): {violation}");
        }
    }
}

/// Runs a scenario. The seed selects the store profile; [`Scenario::PROFILES`] consecutive seeds cover them all.
///
/// # Errors
/// As [`simulate`].
pub fn simulate_scenario(scenario: Scenario, seed: u64) -> Result<(), String> {
    let config = scenario.configure(Config::plain(seed, Profile::typical(seed)));
    on_virtual_time(config, async |world| scenario.run(world).await).map(drop)
}

/// Runs one seed twice and compares the histories.
///
/// # Errors
/// The first difference, or as [`simulate`].
pub fn check_replay(weather: Weather, seed: u64) -> Result<(), String> {
    let run = || on_virtual_time(Config::random(weather, seed), random_run::run);
    let (first, second) = (run()?, run()?);
    first.oracle().history().compare(second.oracle().history())
}

fn on_virtual_time(
    config: Config,
    script: impl AsyncFnOnce(&World) -> Result<(), String>,
) -> Result<World, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("the runtime can be created").block_on(async {
        let world = World::simulated(Arc::new(config));
        world.run(script).await?;
        Ok(world)
    })
}
