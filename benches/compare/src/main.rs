//! Runs Posthaste and other libraries in turn under the same workloads on one PostgreSQL server. See docs/benchmarks.md.

mod about;
mod database;
mod message;
mod options;
mod peer;
mod peers;
mod run;
mod workload;

use std::process::ExitCode;

use anyhow::{Result, anyhow};
use clap::{Parser, ValueEnum};
use posthaste_bench::{Run, markdown_table};
use serde::Serialize;
use tokio::signal::ctrl_c;

use crate::database::Database;
use crate::options::Options;
use crate::peers::Name;
use crate::workload::Workload;

/// The results of one library under one workload.
#[derive(Debug, Serialize)]
struct Outcome {
    workload: Workload,
    peer: Name,
    runs: Vec<Run>,
    /// The medians, or the reason why there are none.
    #[serde(flatten)]
    summary: Summary,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum Summary {
    Median(Box<Run>),
    Unsupported(&'static str),
    Failed(String),
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let mut options = Options::parse();
    if options.workloads.is_empty() {
        options.workloads = Workload::value_variants().to_vec();
    }
    if options.peers.is_empty() {
        options.peers = Name::value_variants().to_vec();
    }
    let mut all = Vec::new();
    for workload in &options.workloads {
        let outcomes = compare(*workload, &options).await?;
        if !options.json {
            println!("### {workload:?}\n\n{}", table(&outcomes));
        }
        all.extend(outcomes);
    }
    if options.json {
        println!("{}", serde_json::to_string_pretty(&all)?);
    }
    let has_failed = all.iter().any(|outcome| matches!(outcome.summary, Summary::Failed(_)));
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Runs all libraries under one workload. Each repeat starts with another library.
async fn compare(workload: Workload, options: &Options) -> Result<Vec<Outcome>> {
    let outcomes = options.peers.iter().map(|&peer| {
        let summary =
            workload.unsupported(peer.about()).map_or(Summary::Median(Box::default()), Summary::Unsupported);
        Outcome { workload, peer, runs: Vec::new(), summary }
    });
    let mut outcomes: Vec<_> = outcomes.collect();
    for repeat in 0..options.repeats as usize {
        for offset in 0..outcomes.len() {
            let Outcome { peer, runs, summary, .. } = &mut outcomes[(repeat + offset) % options.peers.len()];
            let Summary::Median(median) = summary else { continue };
            eprintln!("{workload:?}, run {} of {}: {}", repeat + 1, options.repeats, peer.about().name);
            match run_once(workload, *peer, options).await? {
                Ok(run) => {
                    runs.push(run);
                    **median = Run::median(runs).unwrap_or_default();
                }
                Err(error) => *summary = Summary::Failed(format!("{error:#}")),
            }
        }
    }
    if workload != Workload::Mixed {
        add_ratios(&mut outcomes);
    }
    Ok(outcomes)
}

/// Runs one library in a new database. The outer error ends the comparison.
async fn run_once(workload: Workload, peer: Name, options: &Options) -> Result<Result<Run>> {
    let name = format!("posthaste_compare_{}", std::process::id());
    let mut database = Database::create(&options.database_url, name).await?;
    let run = tokio::select! {
        run = run::run(workload, peer, &mut database, options) => Ok(run),
        _ = ctrl_c() => Err(anyhow!("interrupted")),
    };
    database.remove().await?;
    run
}

/// Compares each median throughput with Posthaste's.
fn add_ratios(outcomes: &mut [Outcome]) {
    let posthaste = outcomes.iter().find(|outcome| outcome.peer == Name::Posthaste);
    let Some(Summary::Median(posthaste)) = posthaste.map(|outcome| &outcome.summary) else { return };
    let per_second = posthaste.per_second;
    for outcome in outcomes {
        if let Summary::Median(median) = &mut outcome.summary {
            median.compare_with("Posthaste", per_second);
        }
    }
}

fn table(outcomes: &[Outcome]) -> String {
    let rows = outcomes.iter().map(|Outcome { peer, summary, .. }| {
        let result = match summary {
            Summary::Median(median) => Ok(&**median),
            Summary::Unsupported(reason) => Err((*reason).to_owned()),
            Summary::Failed(error) => Err(format!("failed: {error}")),
        };
        ([peer.about().name, if peer.about().ordered { "yes" } else { "no" }], result)
    });
    markdown_table(["library", "order per key"], &rows.collect::<Vec<_>>())
}
