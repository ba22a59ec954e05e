//! The simulation of a process with many outboxes.
//!
//! A seed's traffic runs twice. First the healthy tenants share one outbox. Then every tenant has its own, beside tenants
//! whose tables, destinations or receivers fail. The oracle requires the same outcomes in both runs, and similar waits.

mod oracle;
mod process;
mod receiver;
mod traffic;

use std::sync::Arc;

use self::process::Layout;
use self::traffic::Traffic;

/// Simulates a process with many outboxes, and compares it with one that has the same traffic in a single outbox.
///
/// # Errors
/// The violated guarantee, and the traffic.
pub fn simulate_spread(seed: u64) -> Result<(), String> {
    let traffic = Arc::new(Traffic::random(seed));
    let run = |layout| super::virtual_runtime().block_on(process::run(traffic.clone(), layout));
    let compared = run(Layout::One).and_then(|one| run(Layout::Many)?.compare(&one));
    compared.map_err(|violation| format!("{violation}\n{:#?}", traffic.settings))
}
