//! `posthaste cleanup`: delete old messages periodically, without a relay.

use std::ops::ControlFlow;
use std::time::Duration;

use posthaste::{Cleaner, CleanerReport, Error};

use super::CommandFuture;
use super::repair::report::skipped_as_locked;
use crate::database::{Extras, Target};
use crate::durations;
use crate::failure::{Failure, warn};
use crate::logging::LogArgs;
use crate::output::{messages, print_line};
use crate::shutdown::StopRequests;

const DEFAULT_LIMIT: usize = 10_000;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// How long to keep published and dead messages (units: s, m, h, d)
    #[arg(long, value_name = "TIME", value_parser = durations::parse, allow_hyphen_values = true)]
    retention: Duration,

    /// Maximum number of messages to delete per run; 0 uses the default
    #[arg(long, value_name = "N", default_value_t = DEFAULT_LIMIT)]
    limit: usize,

    /// Also delete dead messages
    #[arg(long)]
    include_dead: bool,

    /// Run once and exit
    #[arg(long, conflicts_with = "check_every")]
    once: bool,

    /// Interval between runs
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = durations::parse)]
    #[arg(allow_hyphen_values = true)]
    check_every: Duration,

    /// MySQL: name of the lock that serializes instances [default: outbox:cleanup:TABLE]
    #[arg(long, value_name = "NAME")]
    lock_name: Option<String>,

    #[command(flatten)]
    logs: LogArgs,
}

const EXAMPLES: &str = "\
A running relay already deletes published messages (see `posthaste relay --retain`). Runs until \
SIGTERM or Ctrl-C, unless --once is given. It never deletes pending messages, or dead messages that \
park their key. On MySQL it needs only SELECT and DELETE on the table. For a partitioned outbox, use \
`posthaste partitions`.

Examples:
  posthaste cleanup --retention 168h
  posthaste cleanup --retention 30d --include-dead --limit 100000 --once
  posthaste cleanup --retention 7d --check-every 10m --lock-name shop:cleanup";

pub(crate) fn run(target: &Target, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        args.logs.start();
        let mut requests = StopRequests::listen()?;
        let cleaner = cleaner(target, &args).await?;
        let (mut outcome, mut is_first) = (Ok(()), true);
        let on_pass = |report: &CleanerReport, error| {
            outcome = report_pass(report, error, args.once, is_first);
            is_first = false;
            if args.once || outcome.is_err() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        cleaner.run_observed(requests.next(), on_pass).await?;
        outcome
    })
}

async fn cleaner(target: &Target, args: &Args) -> Result<Cleaner, Failure> {
    // On MySQL, the user may lack the privileges to check the schema version.
    let mut database = target.open_unchecked()?;
    if !matches!(database.extras, Some(Extras::MySql(_))) {
        if args.lock_name.is_some() {
            return Err(
                Failure::bad_input("--lock-name is for MySQL").hint("omit it; this database needs no lock")
            );
        }
        drop(database);
        database = target.open().await?;
    }
    let cleaner = Cleaner::from_parts(database.store, database.admin, args.retention)
        .interval(args.check_every)
        .include_dead(args.include_dead)
        .limit(if args.limit == 0 { DEFAULT_LIMIT } else { args.limit });
    Ok(match &args.lock_name {
        Some(name) => cleaner.lock_name(name),
        None => cleaner,
    })
}

/// Prints the result of a pass. An error in the first pass ends the command, and later ones are retried.
fn report_pass(
    report: &CleanerReport,
    error: Option<Error>,
    is_once: bool,
    is_first: bool,
) -> Result<(), Failure> {
    let total = report.processed + report.dead;
    if total > 0 || (is_once && error.is_none() && !report.yielded) {
        print_line(format_args!("deleted {} ({} dead)", messages(total), report.dead))?;
    }
    if report.locked > 0 {
        print_line(skipped_as_locked(report.locked))?;
    }
    match error {
        Some(error) if is_first => return Err(error.into()),
        Some(error) => warn(&format!("{error}; trying again within a minute")),
        None if is_once && report.yielded => {
            return Err(Failure::failed("another instance is running a cleanup").hint("run it again"));
        }
        None => {}
    }
    Ok(())
}
