//! Progress on stderr: a bar on a terminal, and periodic lines elsewhere.

use std::io::{self, IsTerminal};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

use crate::failure::note;

/// A progress indicator.
pub(crate) struct Progress {
    total: Option<u64>,
    label: &'static str,
    /// It is drawn only on a terminal.
    bar: ProgressBar,
    /// The time of the last line, or `None` on a terminal.
    last_line: Option<Instant>,
}

const LINE_INTERVAL: Duration = Duration::from_secs(1);

impl Progress {
    /// Starts an indicator for `total` items, if their number is known. `label` is a past participle such as "redriven".
    pub(crate) fn new(total: Option<u64>, label: &'static str) -> Self {
        let (bar, template) = match total {
            Some(total) => {
                (ProgressBar::new(total), "{bar:30} {pos}/{len} {msg}  {elapsed}, about {eta} left")
            }
            None => (ProgressBar::no_length(), "{pos} {msg}  {elapsed}"),
        };
        bar.set_message(label);
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        Self { total, label, bar, last_line: (!io::stderr().is_terminal()).then(Instant::now) }
    }

    /// Sets the number of completed items.
    pub(crate) fn set(&mut self, done: u64) {
        self.bar.set_position(done);
        if self.last_line.is_some_and(|last| last.elapsed() >= LINE_INTERVAL) {
            self.last_line = Some(Instant::now());
            let total = self.total.map_or_default(|total| format!(" of {total}"));
            note(&format!("{done}{total} {}", self.label));
        }
    }

    /// Removes the bar. The command prints its result to stdout.
    pub(crate) fn finish(self) {
        self.bar.finish_and_clear();
    }
}
