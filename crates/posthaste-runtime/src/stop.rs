//! Stops a relay, and checks what it has left undone.

use posthaste::internal::escape::printable;
use posthaste::internal::text::counted;
use posthaste::{DestinationReport, RelayHandle, Summary};

use crate::source::Failure;

/// A request to stop, in ascending order of urgency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stop {
    No,
    /// Finish the messages in flight.
    Finish,
    /// Leave the messages in flight to the next relay.
    Abandon,
}

/// Stops one relay, and checks the result.
pub(crate) struct Shutdown {
    pub(crate) handle: RelayHandle,
    /// The relay's counters at the first request to stop.
    before: Option<Summary>,
}

impl Shutdown {
    pub(crate) fn new(handle: RelayHandle) -> Self {
        Self { handle, before: None }
    }

    pub(crate) fn request(&mut self, stop: Stop) {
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
    pub(crate) fn check<F: Failure>(&self, summary: &Summary) -> Result<(), F> {
        let abandoned = self.before.map_or(0, |before| summary.abandoned - before.abandoned);
        let cause = self.handle.snapshot().store_error.map_or_default(|error| format!(": {error}"));
        let mut problems = Vec::new();
        if abandoned > 0 {
            problems.push(format!("abandoned {} while being published", counted(abandoned, "message")));
        }
        if summary.unsettled > 0 {
            let messages = counted(summary.unsettled, "message");
            problems.push(format!("the outcome of {messages} could not be recorded{cause}"));
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(F::with_hint(problems.join("; "), "the next relay publishes them, which may cause duplicates"))
    }

    /// Describes the first destination that was down when the relay exited. One that asks for a pause is down only if it has
    /// accepted nothing.
    pub(crate) fn outage(&self) -> Option<String> {
        let describe = |destination: DestinationReport| {
            let outage =
                destination.outage.filter(|outage| !outage.throttled || destination.published == 0)?;
            Some(printable(&format!("destination {} is unavailable: {}", destination.name, outage.reason)))
        };
        self.handle.snapshot().report.destinations.into_iter().find_map(describe)
    }

    /// Describes why messages remain for each destination that was failing when the relay exited.
    pub(crate) fn failure_lines(&self) -> Vec<String> {
        self.handle.snapshot().report.destinations.iter().filter_map(failure_line).collect()
    }
}

fn failure_line(destination: &DestinationReport) -> Option<String> {
    let name = &destination.name;
    let first_target = destination.targets.first();
    let (label, outage) = match &destination.outage {
        Some(outage) if destination.failing_targets != 1 => (format!("destination {name}"), outage),
        _ => (format!("target {} of destination {name}", first_target?.name), &first_target?.outage),
    };
    Some(printable(&format!("messages remain pending, because {label} is failing: {}", outage.reason)))
}
