//! The simulation of fan-out.
//!
//! Two processes serve one outbox or two. They change to another list of destinations one after the other, while one
//! destination is down, slow or paused. In a storm they also crash, and their calls to the database fail or stall.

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
