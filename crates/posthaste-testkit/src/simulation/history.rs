//! The event log of a run, for failure reports and replay checks.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

/// The number of events in each part of a report.
const EXCERPT: usize = 40;

pub(super) struct History {
    start: Instant,
    events: Vec<Event>,
}

#[derive(Debug, PartialEq, Eq)]
struct Event {
    at: Duration,
    message: Option<usize>,
    text: String,
}

impl History {
    pub(super) fn new() -> Self {
        Self { start: Instant::now(), events: Vec::new() }
    }

    pub(super) fn push(&mut self, message: Option<usize>, text: String) {
        self.events.push(Event { at: self.start.elapsed(), message, text });
    }

    /// The latest events of the given messages, and the latest events overall.
    pub(super) fn excerpt(&self, messages: &[usize]) -> String {
        if std::env::var_os("POSTHASTE_HISTORY").is_some() {
            return self.events.iter().map(Event::to_string).collect();
        }
        let (earlier, latest) = self.events.split_at(self.events.len().saturating_sub(EXCERPT));
        let is_relevant = |event: &&Event| event.message.is_some_and(|number| messages.contains(&number));
        let relevant: Vec<_> = earlier.iter().rev().filter(is_relevant).take(EXCERPT).collect();
        let gap = "    ... (set POSTHASTE_HISTORY for all events)\n".to_owned();
        let relevant = relevant.into_iter().rev().map(Event::to_string);
        relevant.chain([gap]).chain(latest.iter().map(Event::to_string)).collect()
    }

    pub(super) fn compare(&self, other: &Self) -> Result<(), String> {
        for index in 0..self.events.len().max(other.events.len()) {
            let (first, second) = (self.events.get(index), other.events.get(index));
            if first != second {
                return Err(format!("the replay differs at event {index}:\n{first:?}\n{second:?}"));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = self.message.map_or_default(|number| format!("#{number} "));
        writeln!(f, "{:9.3} {subject}{}", self.at.as_secs_f64(), self.text)
    }
}
