//! Figures against the servers of the tests, as ratios in one run: `cargo bench -p posthaste-mysql`, or only some of them:
//! `cargo bench -p posthaste-mysql -- mysql drain store`.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod drain;
mod enqueue;
mod latency;
mod measure;
mod producer;
mod store;
#[path = "../../tests/mysql/support/mod.rs"]
mod support;
mod velmie;

use support::{SERVERS, Server};

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let names: Vec<_> = std::env::args().skip(1).filter(|name| !name.starts_with('-')).collect();
    let is_named = |server: &Server| names.contains(&format!("{server:?}").to_lowercase());
    let servers: Vec<_> = SERVERS.into_iter().filter(is_named).collect();
    let servers = if servers.is_empty() { SERVERS.to_vec() } else { servers };
    let runs: Vec<_> =
        names.iter().map(String::as_str).filter(|it| !["mysql", "mariadb"].contains(it)).collect();
    for server in servers {
        for run in if runs.is_empty() { vec!["drain", "store", "enqueue", "mixed"] } else { runs.clone() } {
            match run {
                "drain" => drain::against_velmie(server).await,
                "ours" => drain::alone(server).await,
                "store" => store::alone(server).await,
                "enqueue" => enqueue::against_velmie(server).await,
                "mixed" => latency::against_velmie(server).await,
                "snapshot" => latency::while_a_snapshot_is_held(server).await,
                "away" => latency::while_a_destination_is_away(server).await,
                other => panic!(
                    "there is no run {other}; there are drain, store, enqueue, mixed, and by name only: ours, snapshot, away"
                ),
            }
        }
    }
}
