//! Stopping a relay, and reporting what it has done.

use std::time::Duration;

use posthaste::{DestinationReport, RelayHandle, Summary};

use crate::durations::human;
use crate::escape::printable;
use crate::failure::Failure;
use crate::output::messages;

/// A request to stop. The first signal finishes in-flight messages, and the second abandons them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stop {
    No,
    Finish,
    Abandon,
}

impl Stop {
    /// Advances to the stage after a signal, and returns its status line.
    pub(super) fn escalate(&mut self) -> &'static str {
        if *self == Self::No {
            *self = Self::Finish;
            "stopping: finishing in-flight messages (signal again to abandon them)"
        } else {
            *self = Self::Abandon;
            "abandoning in-flight messages"
        }
    }
}

/// Stops one relay, and checks the result.
pub(super) struct Shutdown {
    pub(super) handle: RelayHandle,
    /// The counters at the first request.
    before: Option<Summary>,
}

impl Shutdown {
    pub(super) fn new(handle: RelayHandle) -> Self {
        Self { handle, before: None }
    }

    pub(super) fn request(&mut self, stop: Stop) {
        if stop != Stop::No {
            self.before.get_or_insert_with(|| self.handle.summary());
        }
        match stop {
            Stop::No => {}
            Stop::Finish => self.handle.stop(),
            Stop::Abandon => self.handle.abandon(),
        }
    }

    /// Fails if the shutdown abandoned messages or left outcomes unrecorded.
    pub(super) fn check(&self, summary: &Summary) -> Result<(), Failure> {
        let abandoned = self.before.map_or(0, |before| summary.abandoned - before.abandoned);
        let cause = self.handle.snapshot().store_error.map(|error| format!(": {error}")).unwrap_or_default();
        let mut problems = Vec::new();
        if abandoned > 0 {
            problems.push(format!("abandoned {} while being published", messages(abandoned)));
        }
        if summary.unsettled > 0 {
            problems
                .push(format!("the outcome of {} could not be recorded{cause}", messages(summary.unsettled)));
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(Failure::failed(problems.join("; "))
            .hint("the next relay publishes them, which may cause duplicates"))
    }

    /// Describes why messages remain for each destination that was failing when the relay exited.
    pub(super) fn failure_lines(&self) -> Vec<String> {
        self.handle.snapshot().report.destinations.iter().filter_map(failure_line).collect()
    }
}

fn failure_line(destination: &DestinationReport) -> Option<String> {
    let (name, first_target) = (&destination.name, destination.targets.first());
    let (label, outage) = match &destination.outage {
        Some(outage) => (format!("destination {name}"), outage),
        None => (format!("target {} of destination {name}", first_target?.name), &first_target?.outage),
    };
    Some(printable(&format!("messages remain pending, because {label} is failing: {}", outage.reason)))
}

pub(super) fn summary_line(summary: &Summary, elapsed: Duration) -> String {
    let others = [
        (summary.retried, "retried"),
        (summary.dead, "dead"),
        (summary.stale, "published but not settled because another relay took over"),
        (summary.abandoned, "abandoned"),
        (summary.unsettled, "not settled"),
    ];
    let counts =
        others.iter().filter(|(count, _)| *count > 0).map(|(count, label)| format!("{count} {label}"));
    let parts: Vec<_> =
        std::iter::once(format!("published {}", messages(summary.published))).chain(counts).collect();
    format!("{} in {}", parts.join(", "), human(elapsed))
}
