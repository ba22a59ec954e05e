//! `posthaste list --group-by`: the dead letters and the failed messages, by error.

use std::cmp::Reverse;

use posthaste::ops::{ErrorGroup, Failures, Filter, Ranking, StateFilter};
use serde_json::json;

use crate::commands::failures::{GroupJson, suggest_settings};
use crate::commands::filter::{self, Timeout, note_omitted, warn_incomplete};
use crate::config::Configuration;
use crate::failure::Failure;
use crate::outboxes::batch::Labelled;
use crate::outboxes::{Outbox, Outboxes};
use crate::output::{Output, Style, Table, timestamp};

pub(super) async fn run(
    outboxes: &Outboxes,
    config: &Configuration,
    filter: &Filter,
    timeout: &Timeout,
    limit: usize,
    json: bool,
) -> Result<(), Failure> {
    let (lists_dead, lists_failed) = match filter.state {
        // Programs take every line of JSON for a group of dead letters.
        None => (true, !json),
        Some(StateFilter::Dead | StateFilter::Cancelled) => (true, false),
        Some(
            StateFilter::Failed
            | StateFilter::Pending
            | StateFilter::Waiting
            | StateFilter::Backlog
            | StateFilter::Backoff,
        ) => (false, true),
        Some(state) => {
            return Err(Failure::bad_input(format!("{state} messages cannot be grouped by error"))
                .hint("use --state dead or --state failed"));
        }
    };

    let work = async |_: &Outbox, database| {
        let operations = timeout.operations(&database);
        let dead = if lists_dead { Some(operations.dead_letters(filter, limit).await?) } else { None };
        let failed =
            if lists_failed { operations.failure_groups(filter).await? } else { Failures::default() };
        if failed.is_partial || dead.as_ref().is_some_and(|dead| dead.timed_out) {
            warn_incomplete(operations.missing_index(filter).await);
        }
        Ok((dead, failed))
    };
    let (results, checked) = filter::in_each_outbox(outboxes, config, filter, work).await?.finish();

    let mut dead = Vec::new();
    let mut failed = Vec::new();
    for (outbox, (own_dead, own_failed)) in results {
        dead.extend(own_dead.map(|ranking| (outbox.clone(), ranking)));
        failed.push((outbox, own_failed));
    }

    let printed = if lists_dead { print_dead(&dead, limit, json) } else { Ok(()) };
    let printed = printed.and_then(|()| print_failed(&failed, lists_dead, limit, json));
    if !json {
        let dead = dead.iter().flat_map(|(_, it)| &it.items).map(|group| &group.error);
        suggest_settings(failed.iter().flat_map(|(_, it)| &it.groups).map(|group| &group.error).chain(dead));
    }
    checked.and(printed)?;

    let is_incomplete = dead.iter().any(|(_, it)| it.timed_out) || failed.iter().any(|(_, it)| it.is_partial);
    if is_incomplete { Err(Failure::silent()) } else { Ok(()) }
}

fn print_dead(rankings: &[Labelled<Ranking<ErrorGroup>>], limit: usize, json: bool) -> Result<(), Failure> {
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

fn print_failed(
    all: &[Labelled<Failures>],
    follows_dead: bool,
    limit: usize,
    json: bool,
) -> Result<(), Failure> {
    let each = all
        .iter()
        .flat_map(|(outbox, it)| it.groups.iter().map(|group| (outbox.as_deref(), group, it.is_partial)));
    let mut groups: Vec<_> = each.collect();
    let total = groups.len();
    groups.sort_by_key(|(_, group, _)| Reverse(group.count));
    groups.truncate(limit);

    let mut output = Output::new();
    if json {
        for (outbox, group, is_partial) in &groups {
            output.json_of(*outbox, &GroupJson::new(group, *is_partial))?;
        }
    } else if !groups.is_empty() {
        if follows_dead {
            output.line("\npending messages that have failed:")?;
        }
        let mut table = Table::with_headings(&["count", "event type", "example", "error"]);
        for (_, group, is_partial) in &groups {
            table.row(vec![
                (format!("{}{}", group.count, if *is_partial { "+" } else { "" }), Style::Warning),
                (group.event_type.clone(), Style::Plain),
                (group.example.to_string(), Style::Faint),
                (group.error.clone(), Style::Plain),
            ]);
        }
        let table = table.with_destinations(groups.iter().map(|(_, group, _)| group.destination.as_deref()));
        output.table(&table.with_outboxes(groups.iter().map(|(outbox, ..)| *outbox)))?;
    } else if !follows_dead && !all.iter().any(|(_, it)| it.is_partial) {
        output.line("no failed messages")?;
    }
    output.finish()?;

    note_omitted(groups.len(), total, "groups of failed messages");
    Ok(())
}
