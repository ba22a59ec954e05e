//! `posthaste cleanup`: delete old messages with only the SELECT and DELETE privileges.

use std::time::Duration;

use posthaste_mysql::{Cleanup, CleanupReport};
use tokio::time::sleep;

use super::CommandFuture;
use super::repair::report::skipped_as_locked;
use crate::database::{Extras, Target};
use crate::durations::{self, human};
use crate::failure::{Failure, warn};
use crate::logging::LogArgs;
use crate::output::{messages, print_line};
use crate::shutdown::StopRequests;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// How long to keep published and dead messages (units: s, m, h, d)
    #[arg(long, value_name = "TIME", value_parser = durations::parse, allow_hyphen_values = true)]
    retention: Duration,

    /// Maximum number of messages to delete per run; 0 uses the default
    #[arg(long, value_name = "N", default_value = "10000")]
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

    /// Name of the lock that serializes instances [default: outbox:cleanup:TABLE]
    #[arg(long, value_name = "NAME")]
    lock_name: Option<String>,

    #[command(flatten)]
    logs: LogArgs,
}

const EXAMPLES: &str = "\
For an unpartitioned MySQL outbox. It needs only SELECT and DELETE on the table. A running relay \
already deletes published messages (see `posthaste relay --retain`). Runs until SIGTERM or Ctrl-C, \
unless --once is given. It never deletes pending messages, or dead messages that park their key.

Examples:
  posthaste cleanup --retention 168h
  posthaste cleanup --retention 30d --include-dead --limit 100000 --once
  posthaste cleanup --retention 7d --check-every 10m --lock-name shop:cleanup";

const MYSQL_ONLY: &str = "cleanup is for MySQL";
const ALTERNATIVE: &str = "`posthaste purge` and a relay's --retain delete old messages";

pub(crate) fn run(target: &Target, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        args.logs.start();
        let mut requests = StopRequests::listen()?;
        // The user may lack the privileges to check the schema version.
        let store = match target.open_unchecked()?.extras {
            Some(Extras::MySql(store)) => store,
            Some(Extras::Postgres(_)) => {
                return Err(Failure::bad_input(format!("{MYSQL_ONLY}; on PostgreSQL {ALTERNATIVE}")));
            }
            None => return Err(Failure::bad_input(MYSQL_ONLY).hint(format!("{ALTERNATIVE} here"))),
        };
        let mut cleanup = Cleanup::new(args.retention).limit(args.limit).include_dead(args.include_dead);
        cleanup.lock_name = args.lock_name;
        // An error in the first run ends the command. Later errors are retried.
        let (report, locked) = store.clean_up_counting_locked(&cleanup).await?;
        print(report, locked, args.once)?;
        if args.once && !report.ours {
            return Err(Failure::failed("another instance is running a cleanup").hint("run it again"));
        }
        while !args.once && requests.unless_stopped(sleep(args.check_every)).await.is_some() {
            // Cancelling is safe: the batches that were committed stay deleted.
            match requests.unless_stopped(store.clean_up_counting_locked(&cleanup)).await {
                Some(Ok((report, locked))) => print(report, locked, false)?,
                Some(Err(error)) => warn(&format!("{error}; trying again in {}", human(args.check_every))),
                None => break,
            }
        }
        Ok(())
    })
}

/// `locked` counts the expired messages that another transaction had locked.
fn print(report: CleanupReport, locked: usize, is_once: bool) -> Result<(), Failure> {
    let total = report.processed + report.dead;
    if report.ours && (is_once || total > 0) {
        print_line(format_args!("deleted {} ({} dead)", messages(total), report.dead))?;
    }
    if locked > 0 {
        print_line(skipped_as_locked(locked as u64))?;
    }
    Ok(())
}
