//! `posthaste status` for many outboxes: one line for each, with the unhealthy ones first.

use std::cmp::Reverse;
use std::io;

use posthaste::ops::DeliveryState;
use serde::Serialize;

use super::{Args, Snapshot, Status, count, unrouted};
use crate::commands::CommandFuture;
use crate::config::Configuration;
use crate::durations::human;
use crate::failure::warn;
use crate::outboxes::batch::{self, Missing, Outcome};
use crate::outboxes::{Outbox, Outboxes};
use crate::output::{Output, Style, Table};
use crate::scope::add_flags;

/// How urgently an outbox needs attention, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Healthy,
    /// No relay serves it, but no message is pending.
    Unserved,
    Degraded,
    /// Messages cannot be delivered.
    Failing,
    Unreadable,
}

struct Row<'a> {
    name: &'a str,
    snapshot: Option<&'a Snapshot>,
    urgency: Urgency,
    /// The error, if there is no snapshot.
    problems: Vec<String>,
}

#[derive(Serialize)]
struct Overview<'a> {
    outboxes: Vec<Entry<'a>>,
    missing: &'a [String],
}

#[derive(Serialize)]
#[serde(untagged)]
enum Entry<'a> {
    Read {
        name: &'a str,
        problems: &'a [String],
        #[serde(flatten)]
        status: Box<Status<'a>>,
    },
    Failed {
        name: &'a str,
        error: String,
    },
}

pub(crate) fn run_many<'a>(
    outboxes: &'a Outboxes,
    args: &'a Args,
    config: &'a Configuration,
) -> CommandFuture<'a> {
    Box::pin(async move {
        let work = async |outbox: &Outbox| Snapshot::load(&outbox.target, args).await;
        let batch = batch::run(outboxes, config, Missing::Report, work).await?;
        let mut rows: Vec<_> = batch.outcomes.iter().map(|outcome| Row::new(outcome, config)).collect();
        rows.sort_by_key(|row| Reverse(row.urgency));
        if let Some(text) = batch.missing_text() {
            warn(&add_flags(&format!("{text}; run `posthaste migrate`"), &config.flags_for(None)));
        }
        let mut output = Output::new();
        let printed = if args.json {
            output
                .json(&Overview { outboxes: rows.iter().map(Row::entry).collect(), missing: &batch.missing })
        } else {
            print(&mut output, &rows, config)
        };
        let printed = printed.and_then(|()| output.finish());
        batch.check()?;
        Ok(printed?)
    })
}

impl<'a> Row<'a> {
    fn new(Outcome { name, result, .. }: &'a Outcome<Snapshot>, config: &Configuration) -> Self {
        let mut problems = match result {
            Ok(snapshot) => problems(snapshot),
            Err(failure) => vec![(Urgency::Unreadable, batch::explain(failure, name, config))],
        };
        problems.sort_by_key(|(urgency, _)| Reverse(*urgency));
        Self {
            name,
            snapshot: result.as_ref().ok(),
            urgency: problems.first().map_or(Urgency::Healthy, |(urgency, _)| *urgency),
            problems: problems.into_iter().map(|(_, text)| text).collect(),
        }
    }

    fn entry(&self) -> Entry<'_> {
        let Self { name, problems, .. } = self;
        match self.snapshot {
            Some(snapshot) => Entry::Read { name, problems, status: Box::new(Status::new(snapshot)) },
            None => Entry::Failed { name, error: problems.concat() },
        }
    }
}

fn problems(Snapshot { stats, health, .. }: &Snapshot) -> Vec<(Urgency, String)> {
    let mut problems = Vec::new();
    let unserved =
        if stats.ready.count + stats.waiting.count > 0 { Urgency::Failing } else { Urgency::Unserved };
    let has_relay = stats.relays.iter().any(|relay| relay.lease_left.is_some());
    if !has_relay {
        problems.push((unserved, "no relay".to_owned()));
    }
    for destination in &health.destinations {
        let urgency = match destination.state {
            DeliveryState::Unavailable => Urgency::Failing,
            DeliveryState::Paused | DeliveryState::Throttled | DeliveryState::Degraded => Urgency::Degraded,
            // The outbox also remembers destinations that are no longer used.
            DeliveryState::NoRelay if has_relay && stats.ready.count > 0 => {
                problems.push((Urgency::Degraded, format!("no relay for {}", destination.name)));
                continue;
            }
            _ => continue,
        };
        problems.push((urgency, format!("{} {}", destination.name, destination.state.as_str())));
    }
    let others = [
        (!health.unsettled.is_empty(), Urgency::Failing, "unsettled messages"),
        (stats.dead.count > 0, Urgency::Degraded, "dead letters"),
        (stats.blocked.count > 0, Urgency::Degraded, "blocked keys"),
        (unrouted(stats) > 0, Urgency::Degraded, "unrouted messages"),
    ];
    problems.extend(others.iter().filter(|it| it.0).map(|(_, urgency, text)| (*urgency, (*text).to_owned())));
    problems
}

fn print(output: &mut Output, rows: &[Row<'_>], config: &Configuration) -> io::Result<()> {
    let mut table = Table::with_headings(&["outbox", "ready", "waiting", "dead", "oldest", "lanes", "state"]);
    for row in rows {
        let figures = match row.snapshot {
            Some(Snapshot { stats, .. }) => [
                count(stats.ready),
                count(stats.waiting),
                count(stats.dead),
                stats.oldest_ready_age.map_or_else(|| "-".to_owned(), human),
                format!("{}/{}", stats.lanes_leased, stats.lanes_total),
            ],
            None => ["-"; 5].map(str::to_owned),
        };
        let state = match row.urgency {
            Urgency::Healthy => ("ok".to_owned(), Style::Good),
            Urgency::Unserved | Urgency::Degraded => (row.problems.join(", "), Style::Warning),
            Urgency::Failing => (row.problems.join(", "), Style::Bad),
            Urgency::Unreadable => (format!("error: {}", row.problems.concat()), Style::Bad),
        };
        let cells = std::iter::once(row.name.to_owned()).chain(figures).map(|text| (text, Style::Plain));
        table.row(cells.chain([state]).collect());
    }
    output.table(&table)?;
    let unhealthy: Vec<_> = rows.iter().filter(|row| row.urgency > Urgency::Healthy).collect();
    let total = if rows.len() == 1 { "1 outbox".to_owned() } else { format!("{} outboxes", rows.len()) };
    output.line(format_args!("\n{total}, {} with problems", unhealthy.len()))?;
    match unhealthy.iter().find(|row| row.snapshot.is_some()) {
        Some(row) => output.line(format_args!("see: posthaste status{}", config.flags_for(Some(row.name)))),
        None => Ok(()),
    }
}
