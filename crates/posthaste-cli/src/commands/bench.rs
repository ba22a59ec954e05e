//! `posthaste bench`: run a benchmark and print its results.

mod args;
mod print;

use std::sync::Arc;

use posthaste::Publisher;
use posthaste_bench::{Benchmark, Database, Error, PUBLISH_TIMEOUT, Scenario, Suite};
use tokio::io::{copy, sink, stdin};

pub(crate) use self::args::Args;
use self::args::{Kind, RelayArgs};
use self::print::Stderr;
use super::CommandFuture;
use crate::config::{Configuration, Destination};
use crate::database::{DatabaseUrl, Target};
use crate::failure::Failure;
use crate::output::{Output, print_line};
use crate::shutdown::StopRequests;

pub(crate) fn run<'a>(target: &'a Target, args: Args, config: &'a Configuration) -> CommandFuture<'a> {
    Box::pin(async move {
        let (scenario, measure) = match args.benchmark {
            Kind::Enqueue(measure) => (Scenario::Enqueue, measure),
            Kind::Drain(measure) => (Scenario::Drain, measure),
            Kind::Mixed(measure) => (Scenario::Mixed, measure),
            Kind::Floor(measure) => (Scenario::Baseline, measure),
            Kind::Idle(idle) => (Scenario::Idle(idle.duration), idle.measure),
            Kind::History(args) => (Scenario::History(args.history), args.measure),
            Kind::Load(load) => load.into_benchmark(),
            Kind::Suite(mut suite) => {
                suite.password_command =
                    target.credentials.password_command.as_ref().map(|it| it.expose().into());
                return run_suite(&database(target)?, &suite).await;
            }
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
        if poll_interval.or(round_trip).is_some()
            && matches!(scenario, Scenario::Enqueue | Scenario::Baseline)
        {
            return Err(Failure::bad_input(
                "--poll-interval and --round-trip are for drain, mixed, load and idle",
            )
            .hint("remove them; this benchmark has no relay"));
        }
        let mut benchmark =
            Benchmark::new(scenario, measure.load, Arc::new(Stderr { quiet: measure.quiet }))?;
        benchmark.baselines = !measure.no_floor;
        benchmark.poll_interval = poll_interval;
        benchmark.round_trip = round_trip;
        benchmark.password = target.credentials.password_provider();
        let database = database(target)?;
        let mut clients = Vec::new();
        if let Some(to) = to {
            let (name, [client, baseline]) = connect(&to, config).await?;
            benchmark.destination =
                Some(posthaste_bench::Destination::new(name, client.clone(), baseline.clone()));
            clients = vec![client, baseline];
        }
        let mut requests = StopRequests::listen()?;
        let stop = async {
            let mut stdin = stdin();
            let mut sink = sink();
            tokio::select! {
                () = requests.next() => {}
                _ = copy(&mut stdin, &mut sink), if measure.with_parent => {}
            }
        };
        let report = benchmark.run(&database, stop).await;
        for client in clients {
            client.close().await;
        }
        let report = report?;
        let mut output = Output::new();
        if measure.json {
            output.json(&report)?;
        } else {
            print::report(&mut output, &report)?;
        }
        Ok(output.finish()?)
    })
}

async fn run_suite(database: &Database, suite: &Suite) -> Result<(), Failure> {
    let program = std::env::current_exe()
        .map_err(|error| Failure::failed(format!("cannot find this program: {error}")))?;
    let mut requests = StopRequests::listen()?;
    let report = suite.run(&program, database, &Stderr { quiet: false }, requests.next()).await?;
    Ok(print_line(report.display())?)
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
        DatabaseUrl::Sqlite(path) => target.check().map(|()| Database::Sqlite(path))?,
        DatabaseUrl::Postgres(url) => Database::Postgres(url),
        DatabaseUrl::MySql(url) => Database::MySql(url),
    })
}

/// Connects to a destination. Returns its name in reports and its publishers.
async fn connect(
    to: &str,
    config: &Configuration,
) -> Result<(&'static str, [Arc<dyn Publisher>; 2]), Failure> {
    let without_settings = Destination::unnamed();
    let destination = config.routing.unnamed.as_ref().unwrap_or(&without_settings);
    let name = destination.kind(to)?.schemes[0];
    let queue = format!("posthaste-bench-{}", uuid::Uuid::new_v4().simple());
    let clients = destination.recipe(to, PUBLISH_TIMEOUT)?.configure()?.start_benchmark(&queue).await?;
    let ready = clients[0].probe().await;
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
