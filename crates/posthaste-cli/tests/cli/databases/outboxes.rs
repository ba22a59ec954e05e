//! Many outboxes: their configuration, their discovery, and the commands that work on all of them.

mod isolation;
mod named;
mod operating;
mod patterns;
mod tenants;

use serde_json::Value;

use crate::support::RunResult;

/// The entries of `status --json`.
fn entries(result: &RunResult) -> Vec<Value> {
    let status: Value = serde_json::from_str(&result.stdout).unwrap_or_else(|_| panic!("{result:?}"));
    status["outboxes"].as_array().unwrap().clone()
}

/// The names in `status --json`, in its order.
fn names(result: &RunResult) -> Vec<String> {
    entries(result).iter().map(|entry| entry["name"].as_str().unwrap().to_owned()).collect()
}
