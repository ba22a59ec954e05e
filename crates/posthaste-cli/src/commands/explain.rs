//! `posthaste explain`: why a message or a key is not being published.

use std::io;
use std::num::NonZeroUsize;

use posthaste::MessageInfo;
use posthaste::ops::{
    BlockingKey, Cause, Explanation, Filter, Finding, Operations, Ranking, Search, format_aggregate,
};
use serde_json::{Value, json};

use super::CommandFuture;
use super::filter::{FilterArgs, Timeout, not_found, note_omitted, warn_incomplete};
use super::message::{InfoJson, key_text};
use crate::config::Configuration;
use crate::database::Target;
use crate::escape::printable;
use crate::failure::{Failure, diagnostic};
use crate::numbers::at_least_one;
use crate::output::{Output, Style, Table, messages};
use crate::scope::append_flags;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Maximum number of keys, or of messages that are not given by id
    #[arg(long, value_name = "N", default_value = "10", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    limit: NonZeroUsize,

    /// The relay's --route, if it overrides the routes in the configuration file
    #[arg(long, value_name = "ROUTE", value_delimiter = ',')]
    route: Vec<String>,

    /// Print one JSON object per message or key
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    filter: FilterArgs,
}

const EXAMPLES: &str = "\
Prints each cause and the commands that resolve it. With --aggregate alone it explains the key, and \
without a filter it lists pauses, outages, missing routes, and the keys in which a delay, a retry or a dead letter blocks the most messages. If there are several destinations, \
pass the relay's --config: the database does not store routes.

With --json: cause, findings[] (cause, summary, commands), message, blocker, timed_out. A blocking \
key has: aggregate, blocked, cause, findings[], blocker. A pause, outage or missing route follows the keys, \
with the same fields and a null aggregate and blocker.

Examples:
  posthaste explain
  posthaste explain --aggregate order/7
  posthaste explain 01890a5d-ac96-774b-bcce-b302099a8057 --config posthaste.toml";

pub(crate) fn run<'a>(target: &'a Target, args: Args, config: &'a Configuration) -> CommandFuture<'a> {
    Box::pin(async move {
        let operations = args
            .timeout
            .operations(&target.open().await?)
            .with_routes(config.routing.relay_routes(config.outbox.as_ref().unwrap_or(&target.table)));
        let filter = Filter::from(args.filter);
        let mut other_conditions = filter.clone();
        match other_conditions.aggregate.take() {
            _ if !other_conditions.is_empty() => {
                explain_matches(&operations, filter, args.limit.get(), config, args.json).await
            }
            Some(key) => Ok(print(operations.explain_key(&key).await?, config, args.json)?),
            None => {
                let (keys, outbox) =
                    (operations.blocking_keys(args.limit.get()).await?, operations.explain_outbox().await?);
                Ok(print_outbox(keys, outbox, config, args.json)?)
            }
        }
    })
}

async fn explain_matches(
    operations: &Operations,
    filter: Filter,
    limit: usize,
    config: &Configuration,
    json: bool,
) -> Result<(), Failure> {
    let mut search = Search::new(filter);
    search.limit = limit.max(search.filter.ids.len());
    // As in `show`: a scan for one message should reach the recent ones before it times out.
    search.newest_first = search.filter.idempotency_key.is_some();
    let page = operations.search(&search).await?;
    let mut explained = Vec::new();
    for entry in &page.messages {
        if let Some(explanation) = operations.explain(entry.info.id).await? {
            print(explanation, config, json)?;
            explained.push(entry.info.id);
        }
    }
    if page.timed_out {
        warn_incomplete(page.suggested_index);
    } else if page.next.is_some() {
        diagnostic("note", "more messages match; raise --limit to explain them");
    }
    match search.filter.ids.iter().find(|id| !explained.contains(id)) {
        Some(missing) => Err(not_found(&Filter::by_ids([*missing]))),
        None if explained.is_empty() => Err(not_found(&search.filter)),
        None => Ok(()),
    }
}

/// Makes the suggested commands act on the outbox that was explained.
fn select_outbox(finding: &mut Finding, config: &Configuration) {
    for command in &mut finding.commands {
        *command = append_flags(command, &config.flags_for(config.outbox.as_deref()));
    }
}

fn print(mut explanation: Explanation, config: &Configuration, json: bool) -> io::Result<()> {
    explanation.findings.iter_mut().for_each(|finding| select_outbox(finding, config));
    let Explanation { message, blocker, findings, timed_out, .. } = &explanation;
    let mut output = Output::new();
    if json {
        output.json(&json!({
            "cause": findings.first().map(|finding| finding.cause.as_str()),
            "findings": findings.iter().map(finding_json).collect::<Vec<_>>(),
            "message": message.as_ref().map(|entry| InfoJson::new(&entry.info)),
            "blocker": blocker.as_ref().map(|entry| InfoJson::new(&entry.info)),
            "timed_out": timed_out,
        }))?;
    } else {
        if let Some(info) = message.as_ref().map(|entry| &entry.info) {
            let title =
                format!("{}  {}  {}  {}", info.id, info.state.as_str(), info.event_type, key_text(info));
            output.line(printable(&title))?;
        }
        output.table(&findings_table(findings))?;
    }
    output.finish()?;
    if *timed_out {
        warn_incomplete(None);
    }
    Ok(())
}

fn print_outbox(
    mut keys: Ranking<BlockingKey>,
    mut outbox: Vec<Finding>,
    config: &Configuration,
    json: bool,
) -> io::Result<()> {
    keys.items.iter_mut().for_each(|key| select_outbox(&mut key.finding, config));
    outbox.iter_mut().for_each(|finding| select_outbox(finding, config));
    let mut output = Output::new();
    for BlockingKey { key, blocked, blocker, finding, .. } in &keys.items {
        let aggregate = format_aggregate(key);
        if json {
            output.json(&blocking_json(Some(&aggregate), *blocked, finding, Some(&blocker.info)))?;
        } else {
            output.line(format_args!("{}: {} blocked", printable(&aggregate), messages(*blocked)))?;
            output.table(&findings_table(std::slice::from_ref(finding)))?;
        }
    }
    if keys.items.is_empty() && !keys.timed_out && !json {
        output.line("no key is blocked by a delay, a retry or a dead letter")?;
    }
    if json {
        // Programs treat every line as a stuck message, which these two causes do not imply.
        for finding in outbox.iter().filter(|it| ![Cause::NoRelay, Cause::Unreported].contains(&it.cause)) {
            output.json(&blocking_json(None, 0, finding, None))?;
        }
    } else if !outbox.is_empty() {
        output.line("relays and destinations:")?;
        output.table(&findings_table(&outbox))?;
    }
    output.finish()?;
    note_omitted(&keys, "keys");
    Ok(())
}

fn blocking_json(key: Option<&str>, blocked: u64, finding: &Finding, head: Option<&MessageInfo>) -> Value {
    json!({
        "aggregate": key,
        "blocked": blocked,
        "cause": finding.cause.as_str(),
        "findings": [finding_json(finding)],
        "blocker": head.map(InfoJson::new),
    })
}

fn finding_json(finding: &Finding) -> Value {
    json!({ "cause": finding.cause.as_str(), "summary": finding.summary, "commands": finding.commands })
}

fn findings_table(findings: &[Finding]) -> Table {
    let mut table = Table::new();
    for finding in findings {
        let cause = format!("  {}", finding.cause.as_str().replace('_', " "));
        table.row(vec![(cause, Style::Warning), (finding.summary.clone(), Style::Plain)]);
        for (index, command) in finding.commands.iter().enumerate() {
            table.field("", format!("{} {command}", if index == 0 { "run:" } else { " or:" }));
        }
    }
    table
}
