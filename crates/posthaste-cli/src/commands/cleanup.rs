//! `posthaste cleanup`: delete old messages with only the SELECT and DELETE privileges.

use std::time::Duration;

use super::CommandFuture;
use super::repair::report::skipped_as_locked;
use crate::database::{CleanupOutcome, CleanupRequest, Extras, Target};
use crate::durations;
use crate::failure::{Failure, warn};
use crate::logging::LogArgs;
use crate::output::{Output, messages};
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

pub(crate) fn run(target: &Target, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        args.logs.start();
        let mut requests = StopRequests::listen()?;
        // The user may lack the privileges to check the schema version.
        let database = target.open_unchecked()?;
        let Some(extras) = database.extras else {
            return Err(Failure::bad_input("cleanup is for MySQL")
                .hint("`posthaste purge` and a relay's --retain delete old messages here"));
        };
        let request = CleanupRequest {
            retention: args.retention,
            limit: args.limit,
            include_dead: args.include_dead,
            lock_name: args.lock_name.clone(),
        };
        // An error in the first run ends the command. Later errors are retried.
        let mut outcome = extras.clean_up(&request).await?;
        loop {
            print(&outcome, &args)?;
            if args.once {
                return if outcome.lock_acquired {
                    Ok(())
                } else {
                    Err(Failure::failed("another instance is running a cleanup").hint("run it again"))
                };
            }
            tokio::select! {
                biased;
                () = requests.next() => return Ok(()),
                () = tokio::time::sleep(args.check_every) => {}
            }
            outcome = tokio::select! {
                biased;
                // Cancelling is safe: the batches that were committed stay deleted.
                () = requests.next() => return Ok(()),
                outcome = clean_up(extras.as_ref(), &request, &args) => outcome,
            };
        }
    })
}

async fn clean_up(extras: &dyn Extras, request: &CleanupRequest, args: &Args) -> CleanupOutcome {
    extras.clean_up(request).await.unwrap_or_else(|error| {
        warn(&format!("{error}; trying again in {}", durations::human(args.check_every)));
        CleanupOutcome::default()
    })
}

fn print(outcome: &CleanupOutcome, args: &Args) -> Result<(), Failure> {
    let mut output = Output::new();
    let total = outcome.processed + outcome.dead;
    if outcome.lock_acquired && (args.once || total > 0) {
        output.line(format_args!("deleted {} ({} dead)", messages(total), outcome.dead))?;
    }
    if outcome.locked > 0 {
        output.line(skipped_as_locked(outcome.locked))?;
    }
    Ok(output.finish()?)
}
