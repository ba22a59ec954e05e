//! `posthaste bench`: how fast it is on this machine.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;

use crate::bench::broker::PUBLISH_TIMEOUT;
use crate::bench::load::Load;
use crate::bench::repeat::{How, What, repeat};
use crate::bench::suite::plan::Plan;
use crate::bench::suite::{self, Suite};
use crate::config::{Destination, Sources};
use crate::database::Target;
use crate::durations;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Kind,
}

/// What is measured.
#[derive(Debug, Subcommand)]
enum Kind {
    /// Measure enqueue throughput, compared with plain INSERTs
    Enqueue(Measure),
    /// Measure how fast relays empty a full outbox, compared with a server-side loop
    Drain(Measure),
    /// Measure commit-to-publish latency while producers and relays run together
    #[command(visible_alias = "latency")]
    Mixed(Measure),
    /// Measure the database's baseline without an outbox
    Floor(Measure),
    /// Measure the resource use of an idle relay
    Idle(IdleArgs),
    /// Run all benchmarks at several sizes, and write a report with charts
    Suite(SuiteArgs),
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are options")]
struct Measure {
    #[command(flatten)]
    load: Load,

    /// Skip the baseline measurements
    #[arg(long, visible_alias = "no-baseline")]
    no_floor: bool,

    /// Print one JSON object, with every run
    #[arg(long)]
    json: bool,

    /// Destination URL for drain and mixed. RabbitMQ gets a temporary queue; any other destination receives the
    /// benchmark's messages exactly where the URL says [default: null]
    #[arg(long = "to", value_name = "DESTINATION", env = "POSTHASTE_BENCH_TO", hide_env_values = true)]
    #[arg(default_value = "null", hide_default_value = true)]
    bench_to: String,

    /// Set a key of the destination, as for `posthaste relay`
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,

    /// Do not show progress
    #[arg(long)]
    quiet: bool,

    /// End when stdin is closed
    #[arg(long, hide = true)]
    with_parent: bool,
}

#[derive(Debug, clap::Args)]
struct IdleArgs {
    /// Duration of the measurement
    #[arg(long = "for", value_name = "TIME", default_value = "10s", value_parser = durations::parse)]
    #[arg(allow_hyphen_values = true)]
    watched: Duration,

    #[command(flatten)]
    measure: Measure,
}

#[derive(Debug, clap::Args)]
struct SuiteArgs {
    /// Which set of benchmarks to run
    #[arg(long, value_enum, value_name = "PLAN", default_value = "mini")]
    plan: Plan,

    /// Where results.jsonl, results.csv, report.md and its charts are written
    #[arg(long, value_name = "DIRECTORY", default_value = "posthaste-bench")]
    out: PathBuf,

    /// Continue an interrupted suite, and retry failed benchmarks
    #[arg(long)]
    resume: bool,
}

const EXAMPLES: &str = "\
Uses a temporary schema (PostgreSQL), database (MySQL) or file (SQLite), which is removed afterwards, also \
on Ctrl-C. A lost, duplicated or reordered message is an error. Ratios compare with a baseline, the same work \
without an outbox, measured in the same run.

Examples:
  posthaste --database-url sqlite:bench.db bench drain
  posthaste bench enqueue --producers 32 --messages 100000
  posthaste bench drain --messages 200000 --keys 1 --delete
  posthaste bench drain --messages 100000 --degraded blocked-key
  posthaste bench mixed --rate 1000 --messages 20000 --json
  posthaste bench suite --plan mini --out bench-today";

pub(crate) async fn run(target: &Target, args: Args, sources: &Sources) -> Result<(), Failure> {
    let (what, measure) = match args.what {
        Kind::Enqueue(measure) => (What::Enqueue, measure),
        Kind::Drain(measure) => (What::Drain, measure),
        Kind::Mixed(measure) => (What::Mixed, measure),
        Kind::Floor(measure) => (What::Floor, measure),
        Kind::Idle(idle) => (What::Idle(idle.watched), idle.measure),
        Kind::Suite(args) => return run_suite(target, args).await,
    };
    let to = (measure.bench_to != "null").then_some(measure.bench_to);
    if to.is_some() && !matches!(what, What::Drain | What::Mixed) {
        return Err(Failure::bad_input("--to is for drain and mixed")
            .hint("remove it; this benchmark publishes nothing"));
    }
    if measure.load.degraded.is_some() && !matches!(what, What::Drain) {
        return Err(Failure::bad_input("--degraded applies only to `bench drain`"));
    }
    let without_settings = Destination::default();
    let destination = sources.outlets.unnamed.as_deref().unwrap_or(&without_settings);
    let to = match to {
        Some(to) => Some((destination.kind(&to)?, destination.configure(&to, PUBLISH_TIMEOUT)?.into())),
        None => None,
    };
    let how = How { to, no_floor: measure.no_floor, quiet: measure.quiet, with_parent: measure.with_parent };
    let report = repeat(target, measure.load, what, how).await?;
    let mut output = Output::new();
    if measure.json {
        output.json(&report)?;
    } else {
        report.print(&mut output)?;
    }
    Ok(output.finish()?)
}

async fn run_suite(target: &Target, args: SuiteArgs) -> Result<(), Failure> {
    let suite = Suite { plan: args.plan, directory: args.out, resume: args.resume };
    let done = suite::run(target, &suite).await?;
    let mut output = Output::new();
    output.line(suite.directory.join("report.md").display())?;
    output.finish()?;
    match done.failed {
        0 => Ok(()),
        failed => Err(Failure::failed(format!("{failed} of {} benchmarks failed", failed + done.measured))
            .hint("the report says why; --resume tries them again")),
    }
}
