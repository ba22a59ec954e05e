//! Finds the message that another message or a key is waiting for.

use super::context::{self, Context};
use crate::common::advice::advice;
use crate::messages::record::Lane;
use crate::ops::budgets::scans::BACKLOG_ROWS;
use crate::ops::command::format_aggregate;
use crate::ops::finding::{Cause, Finding};
use crate::ops::search::filter::{Filter, StateFilter};
use crate::ops::search::reader::{Limits, Reader};
use crate::stores::admin::Entry;
use crate::stores::admin::pending::Window;
use crate::{Error, Key};

/// Why a message or a key is in its state.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Explanation {
    /// The message. For a key: its first pending message that cannot be published, else its first pending message, else a
    /// dead letter.
    pub message: Option<Entry>,
    /// The earlier message of the same key that it waits for.
    pub blocker: Option<Entry>,
    /// The causes, most direct first. Never empty.
    pub findings: Vec<Finding>,
    /// Whether the time limit ended the search for the key's other messages.
    pub timed_out: bool,
    /// In an outbox with [branches](crate::fan_out), the `message` of each branch that has one, by destination. The other
    /// fields are about the one that most needs attention, but the findings cover all.
    pub copies: Vec<Entry>,
}

impl Explanation {
    /// Combines the explanations from an outbox and its branches. Each finding from a branch names its destination.
    pub(crate) fn merge(mut all: Vec<Self>) -> Option<Self> {
        let entries = all.iter().filter_map(|it| it.message.clone());
        let copies = entries.filter(|entry| entry.destination.is_some()).collect();
        let timed_out = all.iter().any(|it| it.timed_out);
        all.sort_by_key(|it| match it.findings.first().map(|finding| finding.cause) {
            Some(Cause::Idle) => 4,
            Some(Cause::Unknown) => 3,
            Some(Cause::Published) => 2,
            Some(Cause::Ready) => 1,
            _ => 0,
        });
        let mut findings = Vec::new();
        for (index, explanation) in all.iter().enumerate() {
            let destination = explanation.message.as_ref().map(|entry| &entry.destination);
            for finding in explanation.findings.iter().filter(|_| index == 0 || destination.is_some()) {
                let prefix = destination.into_iter().flatten().map(|name| format!("At {name}: "));
                let mut finding = finding.clone();
                finding.set_statement(advice!("{}{}", prefix.collect::<String>(), finding.facts.statement));
                findings.push(finding);
            }
        }
        Some(Self { findings, timed_out, copies, ..all.into_iter().next()? })
    }
}

pub(crate) async fn message(
    reader: Reader<'_>,
    context: &mut Context<'_>,
    entry: Entry,
) -> Result<Explanation, Error> {
    context.load_headers(reader.backend(), &entry).await?;
    let mut blocker = reader.find(entry.blocked_by).await?;
    let mut timed_out = false;
    // The table does not show that an earlier message waits for another destination, or cannot be settled.
    if blocker.is_none()
        && entry.is_pending()
        && !entry.info.aggregate_id.is_empty()
        && context.may_hide_blockers()
        && !context.is_stuck(&entry)
    {
        (blocker, timed_out) =
            first(reader, &entry.aggregate(), StateFilter::Pending, |other| context.is_stuck(other)).await?;
        blocker = blocker.filter(|other| other.order() < entry.order() && context.is_stuck(other));
    }
    Ok(describe(context, entry, blocker, timed_out))
}

pub(crate) async fn key(
    reader: Reader<'_>,
    context: &mut Context<'_>,
    key: &Key,
) -> Result<Explanation, Error> {
    // A redriven message can precede the failed one, and be stuck for a reason of its own. Only a scan finds it.
    let failed = if context.may_hide_blockers() { None } else { failed_head(reader, key).await? };
    let mut entry = match failed {
        Some(failed) if context.is_stuck(&failed) && is_scan_costly(reader, failed.lane).await? => {
            Some(failed)
        }
        _ => None,
    };
    let mut timed_out = false;
    if entry.is_none() {
        (entry, timed_out) =
            first(reader, key, StateFilter::Pending, |entry| context.is_stuck(entry)).await?;
    }
    if entry.is_none() && timed_out {
        entry = failed_head(reader, key).await?;
    }
    if entry.is_none() && !timed_out {
        (entry, timed_out) = first(reader, key, StateFilter::Dead, |entry| entry.parks_key).await?;
    }
    if let Some(entry) = entry {
        let blocker = reader.find(entry.blocked_by).await?;
        context.load_headers(reader.backend(), &entry).await?;
        return Ok(describe(context, entry, blocker, timed_out));
    }
    let name = format_aggregate(key);
    let (cause, summary) = if timed_out {
        (Cause::Unknown, format!("The search reached its time limit before it found a message of {name}."))
    } else {
        (Cause::Idle, format!("{name} has no pending or dead messages."))
    };
    let list = Filter { aggregate: Some(key.clone()), ..Filter::default() }.to_command("list");
    let findings = vec![Finding::new(cause, summary, list)];
    Ok(Explanation { message: None, blocker: None, findings, timed_out, copies: Vec::new() })
}

/// Whether a scan for one of the lane's keys could read too many rows. A longer time limit than the default allows any number.
async fn is_scan_costly(reader: Reader<'_>, lane: Lane) -> Result<bool, Error> {
    if reader.limits.time > Limits::DEFAULT.time {
        return Ok(false);
    }

    let groups = reader.backend().group_unscheduled(&[Window::sample(lane, i64::MIN)], BACKLOG_ROWS).await;
    let Some(groups) = reader.unless_unreadable(groups)? else { return Ok(true) };
    Ok(groups.iter().map(|group| group.rows).sum::<u64>() >= u64::from(BACKLOG_ROWS))
}

/// The failed message at the head of a key.
async fn failed_head(reader: Reader<'_>, key: &Key) -> Result<Option<Entry>, Error> {
    if key.aggregate_id().is_empty() {
        return Ok(None);
    }
    let (entry, _) = first(reader, key, StateFilter::Failed, |_| true).await?;
    Ok(entry.filter(|entry| entry.blocked_by.is_none()))
}

/// A key's first preferred message in a state, or else its first one, and whether the scan timed out.
async fn first(
    reader: Reader<'_>,
    key: &Key,
    state: StateFilter,
    is_preferred: impl Fn(&Entry) -> bool + Send + Sync,
) -> Result<(Option<Entry>, bool), Error> {
    let filter = Filter { aggregate: Some(key.clone()), state: Some(state), ..Filter::default() };
    let mut scanner = reader.scan(&filter).await?;
    let mut best = None;
    // The aggregate index also has the key's published messages, which can be too many to pass in time.
    while scanner.can_continue() || !scanner.is_finished && scanner.restart_on_state() {
        let entries = scanner.step().await?.into_iter().map(|(_, entry)| entry).chain(best);
        best = entries.min_by_key(|entry| (!is_preferred(entry), entry.order()));
        if best.as_ref().is_some_and(&is_preferred) {
            return Ok((best, false));
        }
    }
    Ok((best, !scanner.is_finished))
}

fn describe(context: &Context<'_>, entry: Entry, blocker: Option<Entry>, timed_out: bool) -> Explanation {
    let blocker = blocker.filter(|blocker| blocker.is_pending() || blocker.parks_key);
    let mut findings = Vec::new();
    if let Some(blocker) = &blocker {
        findings.push(context::blocked(&entry, blocker));
        findings.extend(context.findings(blocker));
    }
    for own in context.findings(&entry) {
        if findings.is_empty() || own.cause != Cause::Ready && !findings.contains(&own) {
            findings.push(own);
        }
    }
    Explanation { message: Some(entry), blocker, findings, timed_out, copies: Vec::new() }
}
