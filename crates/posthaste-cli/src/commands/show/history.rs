//! A message's history, as text and as JSON.

use posthaste::internal::history::HistoryEntry;
use serde::Serialize;

use crate::output::{Output, Style, Table, timestamp};

/// The history of one copy of a message.
pub(super) struct History {
    /// `None` for the outbox's own table.
    pub(super) destination: Option<String>,
    pub(super) entries: Vec<HistoryEntry>,
}

#[derive(Serialize)]
pub(super) struct EntryJson<'a> {
    at: String,
    event: &'a str,
    error: Option<&'a str>,
    attempt: Option<u32>,
    duration_seconds: Option<f64>,
    relay: Option<&'a str>,
    destination: Option<&'a str>,
    by: Option<&'a str>,
    database_user: Option<&'a str>,
}

impl History {
    pub(super) fn to_json(&self) -> Vec<EntryJson<'_>> {
        let entries = self.entries.iter().map(|entry| EntryJson {
            at: timestamp(entry.time()),
            event: &entry.event.kind,
            error: entry.error.as_deref(),
            attempt: entry.event.attempt,
            duration_seconds: entry.duration().map(|took| took.as_secs_f64()),
            relay: entry.event.relay.as_deref(),
            destination: entry.event.destination.as_deref().or(self.destination.as_deref()),
            by: entry.event.by.as_deref(),
            database_user: entry.user.as_deref(),
        });
        entries.collect()
    }

    pub(super) fn print(&self, output: &mut Output) -> std::io::Result<()> {
        if self.entries.is_empty() {
            return Ok(());
        }

        let mut table = Table::with_headings(&["time", "event", "by", "error"]);
        for entry in &self.entries {
            let cells = [
                timestamp(entry.time()),
                entry.summary(self.destination.as_deref()),
                entry.actor(),
                entry.error_text(),
            ];
            table.row(cells.map(|text| (text, Style::Plain)).to_vec());
        }

        output.line("")?;
        match &self.destination {
            Some(name) => output.line(format_args!("history at {name}:"))?,
            None => output.line("history:")?,
        }
        output.table(&table)
    }
}
