//! `posthaste list`: search for messages, or group dead letters by error.

use std::num::NonZeroUsize;

use posthaste::ops::{Cursor, ErrorGroup, Ranking, Search, SearchPage};
use serde_json::json;

use super::CommandFuture;
use super::filter::{FilterArgs, Timeout, note_omitted, warn_incomplete};
use super::message::{self, InfoJson};
use crate::database::Target;
use crate::failure::{Failure, diagnostic};
use crate::numbers::at_least_one;
use crate::output::{Output, Style, Table, timestamp};

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Maximum number of messages or groups
    #[arg(long, value_name = "N", default_value = "50", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    limit: NonZeroUsize,

    /// List the newest messages first
    #[arg(long, aliases = ["newest", "reverse"])]
    newest_first: bool,

    /// Continue at the cursor that the previous page printed, with the same filter and order
    #[arg(long, alias = "cursor", value_name = "CURSOR")]
    after: Option<Cursor>,

    /// Count the dead letters by this field, largest group first
    #[arg(long, value_name = "FIELD", value_parser = ["error"], conflicts_with_all = ["after", "newest_first"])]
    group_by: Option<String>,

    /// Print one JSON object per line
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    filter: FilterArgs,
}

const EXAMPLES: &str = "\
The oldest messages come first. If there are more, the last line on stderr ends with the cursor \
for --after.

With --json, each line has: id, state, event_type, aggregate_type, aggregate_id, attempts, \
enqueued_at, next_attempt_at, settled_at, last_error. Absent values are null. A group has: error, \
count, first_at, last_at, example_id.

Examples:
  posthaste list --aggregate order/7
  posthaste list --idempotency-key payment-42
  posthaste list --state published --since 2h --newest-first
  posthaste list --state dead --group-by error";

pub(crate) fn run(target: &Target, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        let operations = args.timeout.operations(&target.open().await?);
        let filter = args.filter.into();
        if args.group_by.is_some() {
            return print_groups(&operations.dead_letters(&filter, args.limit.get()).await?, args.json);
        }
        let mut search = Search::new(filter);
        (search.limit, search.newest_first, search.after) = (args.limit.get(), args.newest_first, args.after);
        print_page(&operations.search(&search).await?, args.json)
    })
}

fn print_page(page: &SearchPage, json: bool) -> Result<(), Failure> {
    let mut output = Output::new();
    if json {
        page.messages.iter().try_for_each(|entry| output.json(&InfoJson::new(&entry.info)))?;
    } else if !page.messages.is_empty() {
        output.table(&message::table(&page.messages))?;
    } else if !page.timed_out {
        output.line("no messages")?;
    }
    output.finish()?;
    if page.timed_out {
        warn_incomplete(page.suggested_index);
    }
    if let Some(cursor) = &page.next {
        let verb = if page.timed_out { "may match" } else { "match" };
        diagnostic("note", &format!("more messages {verb}; continue with --after {cursor}"));
    }
    Ok(())
}

fn print_groups(groups: &Ranking<ErrorGroup>, json: bool) -> Result<(), Failure> {
    let mut output = Output::new();
    if json {
        for group in &groups.items {
            output.json(&json!({
                "error": group.error,
                "count": group.count,
                "first_at": timestamp(group.first_at),
                "last_at": timestamp(group.last_at),
                "example_id": group.example.to_string(),
            }))?;
        }
    } else if !groups.items.is_empty() {
        let mut table = Table::with_headings(&["count", "last failure", "example", "error"]);
        for group in &groups.items {
            table.row(vec![
                (group.count.to_string(), Style::Bad),
                (timestamp(group.last_at), Style::Faint),
                (group.example.to_string(), Style::Faint),
                (group.error.clone(), Style::Plain),
            ]);
        }
        output.table(&table)?;
    } else if !groups.timed_out {
        output.line("no dead letters")?;
    }
    output.finish()?;
    note_omitted(groups, "errors");
    Ok(())
}
