//! `posthaste bench`: the arguments and destination of a benchmark.

mod load;
mod print;

use std::sync::Arc;
use std::time::Duration;

use clap::Subcommand;
use posthaste_bench::{Benchmark, Database, Error, Load, PUBLISH_TIMEOUT, Scenario, Suite};
use tokio::io::{copy, sink, stdin};

use self::print::Stderr;
use crate::config::{Destination, Sources};
use crate::database::{DatabaseUrl, Target};
use crate::destinations::BenchmarkClients;
use crate::durations;
use crate::failure::Failure;
use crate::output::Output;
use crate::shutdown::StopRequests;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    benchmark: Kind,
}

/// The benchmarks.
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
    #[command(visible_alias = "baseline")]
    Floor(Measure),
    /// Measure the resource use of an idle relay
    Idle(IdleArgs),
    /// Measure the load on the database server at fixed message rates, with and without a relay
    Load(load::Args),
    /// Run all benchmarks at several sizes, and write a report with charts
    Suite(Suite),
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are options")]
struct Measure {
    #[command(flatten)]
    load: Load,

    #[command(flatten)]
    relay: RelayArgs,

    /// Skip the baseline measurements; cannot be combined with --velmie-stand-in
    #[arg(long, visible_alias = "no-baseline", conflicts_with = "velmie_stand_in")]
    no_floor: bool,

    /// Print one JSON object, with every run
    #[arg(long, help_heading = "Output")]
    json: bool,

    /// Destination URL for drain and mixed. RabbitMQ gets a temporary queue; any other destination receives the
    /// benchmark's messages exactly where the URL says [default: null]
    #[arg(long = "to", value_name = "DESTINATION", env = "POSTHASTE_BENCH_TO", hide_env_values = true)]
    #[arg(default_value = "null", hide_default_value = true, help_heading = "Destination")]
    bench_to: String,

    /// Set a key of the destination, as for `posthaste relay`
    #[arg(long, value_name = "KEY=VALUE", help_heading = "Destination")]
    set: Vec<String>,

    /// Do not show progress
    #[arg(long, help_heading = "Output")]
    quiet: bool,

    /// End when stdin is closed
    #[arg(long, hide = true)]
    with_parent: bool,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Relay")]
struct RelayArgs {
    /// Poll interval, as for `posthaste relay` [default: the relay's]
    #[arg(long, value_name = "TIME", value_parser = durations::parse_delay_or_zero, allow_hyphen_values = true)]
    poll_interval: Option<Duration>,

    /// Simulate this round trip to the database, such as 2ms, with a proxy for the relays' connections (PostgreSQL and
    /// MySQL on localhost or 127.0.0.1)
    #[arg(long, value_name = "TIME", value_parser = durations::parse, allow_hyphen_values = true)]
    round_trip: Option<Duration>,
}

#[derive(Debug, clap::Args)]
struct IdleArgs {
    /// Duration of the measurement
    #[arg(long = "for", value_name = "TIME", default_value = "10s", value_parser = durations::parse)]
    #[arg(allow_hyphen_values = true)]
    duration: Duration,

    #[command(flatten)]
    measure: Measure,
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
  posthaste bench drain --velmie-stand-in --layout binary
  posthaste bench mixed --rate 1000 --messages 20000 --json
  posthaste bench mixed --rate 500 --messages 5000 --degraded unavailable --backlog 100000
  posthaste bench mixed --rate 100 --messages 1000 --round-trip 2ms
  posthaste bench load --rates 10,100 --for 5s
  posthaste bench suite --plan mini --out bench-today";

pub(crate) async fn run(target: &Target, args: Args, sources: &Sources) -> Result<(), Failure> {
    let (scenario, measure) = match args.benchmark {
        Kind::Enqueue(measure) => (Scenario::Enqueue, measure),
        Kind::Drain(measure) => (Scenario::Drain, measure),
        Kind::Mixed(measure) => (Scenario::Mixed, measure),
        Kind::Floor(measure) => (Scenario::Baseline, measure),
        Kind::Idle(idle) => (Scenario::Idle(idle.duration), idle.measure),
        Kind::Load(load) => load.into_benchmark(),
        Kind::Suite(suite) => return run_suite(&database(target)?, &suite).await,
    };
    let to = (measure.bench_to != "null").then_some(measure.bench_to);
    if to.is_some() && !scenario.publishes() {
        return Err(Failure::bad_input("--to is for drain and mixed")
            .hint("remove it; this benchmark publishes nothing"));
    }
    if to.is_some() && measure.load.velmie_stand_in {
        return Err(Failure::bad_input("--velmie-stand-in cannot be used with --to"));
    }
    let RelayArgs { poll_interval, round_trip } = measure.relay;
    if poll_interval.or(round_trip).is_some() && matches!(scenario, Scenario::Enqueue | Scenario::Baseline) {
        return Err(Failure::bad_input(
            "--poll-interval and --round-trip are for drain, mixed, load and idle",
        )
        .hint("remove them; this benchmark has no relay"));
    }
    let mut benchmark = Benchmark::new(scenario, measure.load, Arc::new(Stderr { quiet: measure.quiet }))?;
    benchmark.baselines = !measure.no_floor;
    benchmark.poll_interval = poll_interval;
    benchmark.round_trip = round_trip;
    let database = database(target)?;
    let mut clients = Vec::new();
    if let Some(to) = to {
        let (name, BenchmarkClients { client, baseline }) = connect(&to, sources).await?;
        benchmark.destination =
            Some(posthaste_bench::Destination::new(name, client.clone(), baseline.clone()));
        clients = vec![client, baseline];
    }
    let mut requests = StopRequests::listen()?;
    let stop = async {
        let (mut stdin, mut sink) = (stdin(), sink());
        tokio::select! {
            () = requests.next() => {}
            _ = copy(&mut stdin, &mut sink), if measure.with_parent => {}
        }
    };
    let report = benchmark.run(&database, stop).await;
    for client in clients {
        client.close().await;
    }
    let (report, mut output) = (report?, Output::new());
    if measure.json {
        output.json(&report)?;
    } else {
        print::report(&mut output, &report)?;
    }
    Ok(output.finish()?)
}

async fn run_suite(database: &Database, suite: &Suite) -> Result<(), Failure> {
    let program = std::env::current_exe()
        .map_err(|error| Failure::failed(format!("cannot find this program: {error}")))?;
    let mut requests = StopRequests::listen()?;
    let report = suite.run(&program, database, &Stderr { quiet: false }, requests.next()).await?;
    let mut output = Output::new();
    output.line(report.display())?;
    Ok(output.finish()?)
}

fn database(target: &Target) -> Result<Database, Failure> {
    let Some(url) = target.url.as_deref() else {
        return Err(Failure::bad_input("no database is configured")
            .hint("set POSTHASTE_DATABASE_URL or --database-url, for example to sqlite:bench.db"));
    };
    if target.table != "outbox" {
        return Err(Failure::bad_input("bench does not use an existing table")
            .hint("omit --table; the benchmark uses a temporary schema, database or file"));
    }
    Ok(match DatabaseUrl::parse(url)? {
        DatabaseUrl::Sqlite(path) => Database::Sqlite(path),
        DatabaseUrl::Postgres(url) => Database::Postgres(url),
        DatabaseUrl::MySql(url) => Database::MySql(url),
    })
}

/// Connects to a destination. Returns its name in reports and its publishers.
async fn connect(to: &str, sources: &Sources) -> Result<(&'static str, BenchmarkClients), Failure> {
    let without_settings = Destination::default();
    let destination = sources.routing.unnamed.as_deref().unwrap_or(&without_settings);
    let name = destination.kind(to)?.schemes[0];
    let queue = format!("posthaste-bench-{}", uuid::Uuid::new_v4().simple());
    let clients = destination.configure(to, PUBLISH_TIMEOUT)?.start_benchmark(&queue).await?;
    let ready = clients.client.probe().await;
    ready.map_err(|error| Failure::failed(format!("the destination cannot be reached: {error}")))?;
    Ok((name, clients))
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (failure, hint) = match error {
            Error::InvalidInput(message, hint) => (Self::bad_input(message), hint),
            Error::Failed(message, hint) => (Self::failed(message), hint),
            Error::Outbox(error) => (error.into(), None),
            other => (Self::failed(other.to_string()), None),
        };
        hint.into_iter().fold(failure, Self::hint)
    }
}
