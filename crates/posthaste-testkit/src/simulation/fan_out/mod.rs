//! The simulation of fan-out.
//!
//! Two processes serve one outbox or two. They change to another list of destinations twice, one after the other, while one
//! destination is down, slow or paused. That covers rollouts from a relay without routes, rollbacks to one, and renames. In a
//! storm they also crash and freeze, and their calls to the database fail or stall.
//!
//! The relays must then report what is stranded. Finally they define every destination, and must deliver that too.

mod oracle;
mod plan;
mod process;
mod receiver;

use self::plan::Plan;

/// Simulates relays that deliver each message to several destinations.
///
/// # Errors
/// The violated guarantee, and the plan.
pub fn simulate_fan_out(seed: u64) -> Result<(), String> {
    let plan = Plan::random(seed);
    super::virtual_runtime()
        .block_on(process::run(&plan))
        .map_err(|violation| format!("{violation}\n{plan:#?}"))
}
