//! `posthaste partitions`: create future partitions and drop expired ones.

use std::time::Duration;

use posthaste_postgres::PartitionReport;
use tokio::time::sleep;

use super::CommandFuture;
use crate::database::{Extras, PartitionRequest, Period, Target};
use crate::durations::{self, OrForever};
use crate::failure::{Failure, warn};
use crate::logging::LogArgs;
use crate::output::Output;
use crate::shutdown::StopRequests;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// How far ahead to create partitions; 0 uses the default [default: 30d; MySQL by month: 90d]
    #[arg(long, value_name = "TIME", value_parser = durations::parse_delay_or_zero)]
    #[arg(allow_hyphen_values = true)]
    lookahead: Option<Duration>,

    /// How long to keep a partition after it ends; 0 or `forever` drops none [default: 7d; MySQL: forever]
    #[arg(long, value_name = "TIME", value_parser = retention)]
    #[arg(allow_hyphen_values = true)]
    retention: Option<OrForever>,

    /// Also drop partitions that contain dead messages (always the case on MySQL)
    #[arg(long)]
    include_dead: bool,

    /// The period of new partitions [default: that of the newest partition]
    #[arg(long, visible_alias = "period", value_enum, value_name = "LENGTH")]
    partition: Option<Period>,

    /// Name of the lock that serializes instances [MySQL; default: outbox:partitions:TABLE]
    #[arg(long, value_name = "NAME")]
    lock_name: Option<String>,

    /// Split the last partition even if producers must wait while its rows are copied [MySQL]
    #[arg(long)]
    allow_blocking: bool,

    /// Run once and exit
    #[arg(long, conflicts_with = "check_every")]
    once: bool,

    /// Interval between runs
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = durations::parse)]
    #[arg(allow_hyphen_values = true)]
    check_every: Duration,

    #[command(flatten)]
    logs: LogArgs,
}

const EXAMPLES: &str = "\
For a PostgreSQL or MySQL outbox created with `posthaste migrate --partition`. Runs until SIGTERM or \
Ctrl-C, unless --once is given. Several instances can run; one works at a time.

A partition is dropped only if all its messages are published (or dead, with --include-dead). To avoid \
blocking producers, a change is postponed if its lock is not granted within 300 ms (MySQL: 1 s). It is \
retried a minute later; --once exits with 1 instead. MySQL drops expired partitions under a short LOCK \
TABLES, and keeps them all if any contains a pending message. It also postpones creating partitions while \
the last one, pmax, holds more than 10,000 rows or 16 MiB, unless --allow-blocking is given.

Examples:
  posthaste partitions
  posthaste partitions --lookahead 60d --retention 30d --once
  posthaste partitions --retention forever --check-every 10m";

const BLOCKING_SPLIT: &str = "no partitions were created: the last one holds more than 10,000 rows or 16 MiB, and \
    producers would wait while they are copied";
const ALLOW_BLOCKING: &str =
    "purge its processed messages, or run once with --allow-blocking at a quiet time";

/// The delay before a postponed change is retried.
const RETRY_DELAY: Duration = Duration::from_secs(60);

pub(crate) fn run(target: &Target, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        args.logs.start();
        let mut requests = StopRequests::listen()?;
        let database = target.open().await?;
        let Some(extras) = database.extras else {
            return Err(Failure::bad_input("this kind of database has no partitions").hint(
            "partitions are for PostgreSQL and MySQL; elsewhere `posthaste purge` and --retain delete old messages",
        ));
        };
        let plan = plan(&extras, &args).await?;
        let mut is_first = true;
        // Cancelling is safe, because each change is atomic.
        while let Some(pass) = requests.unless_stopped(extras.maintain_partitions(&plan)).await {
            let report = match pass {
                Ok(report) => report,
                // An error in the first run ends the command. Later errors are retried.
                Err(error) if is_first => return Err(error.into()),
                Err(error) => {
                    warn(&format!("{error}; trying again in {}", durations::human(args.check_every)));
                    PartitionReport::default()
                }
            };
            is_first = false;
            print(&report, args.once)?;
            if args.once {
                return if report.postponed.is_empty() { Ok(()) } else { Err(postponed(&report)) };
            }
            if needs_blocking(&report) {
                warn(&format!("{BLOCKING_SPLIT}; {ALLOW_BLOCKING}"));
            }
            let is_done = report.postponed.is_empty();
            let pause = if is_done { args.check_every } else { args.check_every.min(RETRY_DELAY) };
            if requests.unless_stopped(sleep(pause)).await.is_none() {
                break;
            }
        }
        Ok(())
    })
}

async fn plan(extras: &Extras, args: &Args) -> Result<PartitionRequest, Failure> {
    let existing = extras.partitioned_by().await?;
    let Some(period) = args.partition.or(existing) else {
        return Err(Failure::bad_input("the table has no partition from which to infer the period")
            .hint("pass --partition day or --partition month"));
    };
    Ok(PartitionRequest {
        period,
        lookahead: args.lookahead.filter(|lookahead| !lookahead.is_zero()),
        retention: args.retention,
        include_dead: args.include_dead,
        lock_name: args.lock_name.clone(),
        allow_blocking: args.allow_blocking,
    })
}

fn print(report: &PartitionReport, is_once: bool) -> Result<(), Failure> {
    let mut output = Output::new();
    let parts = [
        ("created", &report.created, ""),
        ("dropped", &report.dropped, ""),
        ("kept", &report.kept, ", which contains unpublished messages"),
        ("postponed", &report.postponed, ""),
    ];
    for (verb, names, reason) in parts {
        for name in names {
            output.line(format_args!("{verb} {name}{reason}"))?;
        }
    }
    if is_once && *report == PartitionReport::default() {
        output.line("nothing to do")?;
    }
    Ok(output.finish()?)
}

fn needs_blocking(report: &PartitionReport) -> bool {
    report.postponed.iter().any(|change| change == posthaste_mysql::PartitionReport::BLOCKING_SPLIT)
}

fn postponed(report: &PartitionReport) -> Failure {
    if needs_blocking(report) {
        return Failure::failed(BLOCKING_SPLIT).hint(ALLOW_BLOCKING);
    }
    let text = match report.postponed.len() {
        1 => "1 change was postponed".to_owned(),
        count => format!("{count} changes were postponed"),
    };
    Failure::failed(format!("{text}: another session holds a lock or is maintaining the partitions"))
        .hint("run it again")
}

fn retention(text: &str) -> Result<OrForever, String> {
    if matches!(text, "forever" | "off") {
        return Ok(OrForever(None));
    }
    let duration =
        durations::parse_delay_or_zero(text).map_err(|error| format!("{error}; or use forever"))?;
    Ok(OrForever((!duration.is_zero()).then_some(duration)))
}
