//! `posthaste cleanup`: delete old messages periodically, without a relay.

use std::time::Duration;

use posthaste::{Cleaner, CleanerReport};
use serde_json::json;

use super::CommandFuture;
use super::periodic::{Pass, Schedule, Stopped};
use super::repair::report::skipped_as_locked;
use crate::config::Configuration;
use crate::database::{Extras, Target};
use crate::durations;
use crate::failure::{Failure, warn};
use crate::logging::LogArgs;
use crate::outboxes::{Outbox, Outboxes};
use crate::output::messages;

const DEFAULT_LIMIT: usize = 10_000;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// How long to keep published messages, and dead letters with --include-dead (units: s, m, h, d)
    #[arg(long, value_name = "TIME", value_parser = durations::parse, allow_hyphen_values = true)]
    retention: Duration,

    /// Maximum number of messages to delete per run and outbox; 0 uses the default
    #[arg(long, value_name = "N", default_value_t = DEFAULT_LIMIT)]
    limit: usize,

    /// Also delete dead messages
    #[arg(long)]
    include_dead: bool,

    #[command(flatten)]
    pub(crate) schedule: Schedule,

    /// MySQL: name of the lock that lets only one cleanup run at a time [default: outbox:cleanup:TABLE]
    #[arg(long, value_name = "NAME", conflicts_with = "all_outboxes")]
    lock_name: Option<String>,

    #[command(flatten)]
    logs: LogArgs,
}

const EXAMPLES: &str = "\
A running relay already deletes published messages (see `posthaste relay --retain`). For a partitioned outbox, use \
`posthaste partitions`.

The command runs until SIGTERM or Ctrl-C, unless --once is given. It never deletes pending messages, or dead \
letters that block their key. On MySQL it needs only SELECT and DELETE on the table.

With --json, each line has these fields. A run that cannot start has only error and outbox.
  deleted         the number of deleted messages
  dead            how many of the deleted messages were dead letters
  locked          messages skipped because another transaction locked them
  limit_reached   whether the run deleted --limit messages
  expired_remain  whether the limit left expired messages in the table
  postponed       whether another cleanup was running
  error           the reason for a failure, or null
  outbox          the outbox's name, if there are many

Examples:
  posthaste cleanup --retention 168h
  posthaste cleanup --retention 30d --include-dead --limit 100000 --once
  posthaste cleanup --retention 7d --check-every 10m --lock-name shop:cleanup";

impl Args {
    fn limit(&self) -> usize {
        if self.limit == 0 { DEFAULT_LIMIT } else { self.limit }
    }
}

pub(crate) fn run<'a>(outboxes: &'a Outboxes, args: Args, config: &'a Configuration) -> CommandFuture<'a> {
    Box::pin(async move {
        args.logs.start();
        let work = async |outbox: &Outbox, stopped: &Stopped, pass: &mut Pass| {
            clean(&outbox.target, &args, stopped, pass).await
        };
        args.schedule.run(outboxes, config, work).await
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
        .include_dead(args.include_dead)
        .limit(args.limit());
    Ok(match &args.lock_name {
        Some(name) => cleaner.lock_name(name),
        None => cleaner,
    })
}

/// Runs one pass. Returns `false` if it was postponed because another cleanup was running.
async fn clean(target: &Target, args: &Args, stopped: &Stopped, pass: &mut Pass) -> Result<bool, Failure> {
    let is_once = args.schedule.once;
    let (CleanerReport { processed, dead, locked, yielded, has_more, .. }, error) =
        cleaner(target, args).await?.run_pass(async { *stopped.wait().await }).await?;

    let deleted = processed + dead;
    pass.fields = json!({
        "deleted": deleted,
        "dead": dead,
        "locked": locked,
        "limit_reached": deleted >= args.limit() as u64,
        "expired_remain": has_more,
        "postponed": yielded,
    });
    if deleted > 0 || (is_once && error.is_none() && !yielded) {
        pass.lines.push(format!("deleted {} ({dead} dead)", messages(deleted)));
    }
    if locked > 0 {
        pass.lines.push(skipped_as_locked(locked));
    }
    if has_more {
        warn(&format!(
            "the limit of {} was reached, and expired messages remain; raise --limit, or run the cleanup more often",
            args.limit()
        ));
    }
    match error {
        Some(error) => Err(error.into()),
        None if is_once && yielded => {
            Err(Failure::failed("another instance is running a cleanup").hint("run it again"))
        }
        None => Ok(!yielded),
    }
}
