//! `posthaste purge`: delete published messages.

use std::num::NonZeroUsize;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::ops::{Action, Repair};
use posthaste::{Admin, Error, Purge, PurgeReport};

use super::CommandFuture;
use super::filter::{FILTER, FilterArgs};
use super::repair::batches::{self, Batches};
use super::repair::report::Report;
use super::repair::{self, Options};
use crate::database::Target;
use crate::durations;
use crate::numbers::at_least_one;

const MAX_BATCH: usize = 10_000;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, override_usage = "posthaste purge [OPTIONS] <--older-than <TIME> | ID... | FILTER>")]
pub(crate) struct Args {
    /// Only messages that were settled longer ago than this (units: s, m, h, d). Required without a filter
    #[arg(long, value_name = "TIME", value_parser = durations::parse, allow_hyphen_values = true)]
    #[arg(required_unless_present = FILTER)]
    older_than: Option<Duration>,

    /// Delete dead messages as well as published ones
    #[arg(long)]
    include_dead: bool,

    /// Maximum number of messages to delete
    #[arg(long, value_name = "N", default_value = "10000", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    limit: NonZeroUsize,

    #[command(flatten)]
    options: Options,

    #[command(flatten)]
    filter: FilterArgs,
}

const EXAMPLES: &str = "\
A running relay purges published messages automatically (see `posthaste relay --retain`). Pending \
messages are never purged. A purged message cannot be replayed.

Examples:
  posthaste purge --older-than 7d --dry-run
  posthaste purge --older-than 90d --include-dead --limit 1000000
  posthaste purge --aggregate customer/7 --include-dead";

pub(crate) fn run(target: &Target, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        let Args { older_than, include_dead, limit, options, filter } = args;
        let mut repair = Repair::new(Action::Purge, filter.into());
        (repair.older_than, repair.include_dead, repair.limit) =
            (older_than, include_dead, Some(limit.get()));
        let database = target.open().await?;
        match older_than {
            Some(older_than) if repair.filter.is_empty() && !options.needs_count() => {
                let remaining = Purge { older_than, include_dead, limit: limit.get() };
                batches::run(
                    &mut ByAge { admin: &*database.admin, remaining },
                    Report::new(&repair),
                    &options,
                )
                .await
            }
            _ => repair::execute(&database, &repair, &options).await,
        }
    })
}

/// A purge that needs no list of messages, and skips locked rows.
struct ByAge<'a> {
    admin: &'a dyn Admin,
    remaining: Purge,
}

#[async_trait(?Send)]
impl Batches for ByAge<'_> {
    fn remaining(&self) -> u64 {
        self.remaining.limit as u64
    }

    async fn apply(&mut self, max_rows: usize, report: &mut Report<'_>) -> Result<(), Error> {
        let limit = self.remaining.limit.min(max_rows).min(MAX_BATCH);
        let PurgeReport { purged, locked, .. } =
            self.admin.purge_with_report(&Purge { limit, ..self.remaining }).await?;
        let deleted = purged.processed + purged.dead;
        report.add(deleted, purged.dead);
        // Each batch starts at the oldest row, so its count includes the rows that earlier batches skipped.
        report.locked = locked;
        self.remaining.limit = if deleted < limit as u64 { 0 } else { self.remaining.limit - limit };
        Ok(())
    }
}
