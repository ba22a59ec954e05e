//! `posthaste list`: search for messages, or group dead letters by error.

mod paging;

use std::cmp::Reverse;
use std::num::NonZeroUsize;

use posthaste::ops::{ErrorGroup, Filter, Ranking, Search};
use serde_json::json;

use self::paging::{After, Merged};
use super::CommandFuture;
use super::filter::{self, FilterArgs, Timeout, note_omitted, warn_incomplete};
use super::message::{self, InfoJson};
use crate::config::Configuration;
use crate::failure::{Failure, diagnostic};
use crate::numbers::at_least_one;
use crate::outboxes::batch::Labelled;
use crate::outboxes::{Outbox, Outboxes};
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
    after: Option<After>,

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
count, first_at, last_at, example_id. With fan-out, a message is listed for each destination, and has `destination`.

With many outboxes, the messages are merged by enqueue time, and each line names its outbox. The exit code is 1 if \
an outbox cannot be read.

Examples:
  posthaste list --aggregate order/7
  posthaste list --idempotency-key payment-42
  posthaste list --state published --since 2h --newest-first
  posthaste list --state dead --group-by error";

pub(crate) fn run<'a>(outboxes: &'a Outboxes, args: Args, config: &'a Configuration) -> CommandFuture<'a> {
    Box::pin(async move {
        let Args { limit, newest_first, after, group_by, json, timeout, filter } = args;
        let filter = Filter::from(filter);
        let limit = limit.get();
        if group_by.is_some() {
            let work = async |_: &Outbox, database| {
                let operations = timeout.operations(&database);
                let groups = operations.dead_letters(&filter, limit).await?;
                if groups.timed_out {
                    warn_incomplete(operations.missing_index(&filter).await);
                }
                Ok(groups)
            };
            let (groups, checked) = filter::in_each_outbox(outboxes, config, &filter, work).await?.finish();
            return checked.and(print_groups(&groups, limit, json));
        }
        let after = After::for_set(after, outboxes.is_many())?;
        let work = async |outbox: &Outbox, database| {
            let Some(cursor) = after.cursor(&outbox.name) else { return Ok(None) };
            let mut search = Search::new(filter.clone());
            search.limit = limit;
            search.newest_first = newest_first;
            search.after = cursor.cloned();
            let page = timeout.operations(&database).search(&search).await?;
            filter::report_cost(&page);
            Ok(Some(page))
        };
        let (pages, checked) = filter::in_each_outbox(outboxes, config, &filter, work).await?.finish();
        let pages: Vec<_> = pages.into_iter().filter_map(|(name, page)| Some((name, page?))).collect();
        checked.and(print_page(&after.merge(&pages, limit, newest_first), json))
    })
}

fn print_page(page: &Merged<'_>, json: bool) -> Result<(), Failure> {
    let mut output = Output::new();
    if json {
        page.messages.iter().try_for_each(|(outbox, entry)| output.json_of(*outbox, &InfoJson::of(entry)))?;
    } else if !page.messages.is_empty() {
        output.table(&message::table(&page.messages))?;
    } else if !page.timed_out {
        output.line("no messages")?;
    }
    output.finish()?;
    if let Some(cursor) = &page.next {
        let verb = if page.timed_out { "may match" } else { "match" };
        diagnostic("note", &format!("more messages {verb}; continue with --after {cursor}"));
    }
    Ok(())
}

fn print_groups(rankings: &[Labelled<Ranking<ErrorGroup>>], limit: usize, json: bool) -> Result<(), Failure> {
    let each =
        rankings.iter().flat_map(|(outbox, it)| it.items.iter().map(|group| (outbox.as_deref(), group)));
    let mut groups: Vec<_> = each.collect();
    groups.sort_by_key(|(_, group)| Reverse(group.count));
    groups.truncate(limit);
    let mut output = Output::new();
    if json {
        for (outbox, group) in &groups {
            let mut fields = json!({
                "error": group.error,
                "count": group.count,
                "first_at": timestamp(group.first_at),
                "last_at": timestamp(group.last_at),
                "example_id": group.example.to_string(),
            });
            group.destination.iter().for_each(|name| fields["destination"] = json!(name));
            output.json_of(*outbox, &fields)?;
        }
    } else if !groups.is_empty() {
        let mut table = Table::with_headings(&["count", "last failure", "example", "error"]);
        for (_, group) in &groups {
            table.row(vec![
                (group.count.to_string(), Style::Bad),
                (timestamp(group.last_at), Style::Faint),
                (group.example.to_string(), Style::Faint),
                (group.error.clone(), Style::Plain),
            ]);
        }
        let table = table.with_destinations(groups.iter().map(|(_, group)| group.destination.as_deref()));
        output.table(&table.with_outboxes(groups.iter().map(|(outbox, _)| *outbox)))?;
    } else if !rankings.iter().any(|(_, it)| it.timed_out) {
        output.line("no dead letters")?;
    }
    output.finish()?;
    note_omitted(groups.len(), rankings.iter().map(|(_, it)| it.total).sum(), "errors");
    Ok(())
}
