//! Progress on stderr: a bar on a terminal, and periodic lines elsewhere.

use std::io::{self, IsTerminal};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

use crate::failure::note;

/// A progress indicator.
pub(crate) struct Progress {
    total: u64,
    label: &'static str,
    display: Display,
}

enum Display {
    Bar(ProgressBar),
    Lines { last: Instant },
}

const LINE_INTERVAL: Duration = Duration::from_secs(1);

impl Progress {
    /// Starts an indicator for `total` items. `label` is a past participle such as "redriven".
    pub(crate) fn new(total: u64, label: &'static str) -> Self {
        let display = if io::stderr().is_terminal() {
            let bar = ProgressBar::new(total).with_message(label);
            if let Ok(style) =
                ProgressStyle::with_template("{bar:30} {pos}/{len} {msg}  {elapsed}, about {eta} left")
            {
                bar.set_style(style);
            }
            Display::Bar(bar)
        } else {
            Display::Lines { last: Instant::now() }
        };
        Self { total, label, display }
    }

    /// Sets the number of completed items.
    pub(crate) fn set(&mut self, done: u64) {
        match &mut self.display {
            Display::Bar(bar) => bar.set_position(done),
            Display::Lines { last } if last.elapsed() >= LINE_INTERVAL => {
                *last = Instant::now();
                note(&format!("{done} of {} {}", self.total, self.label));
            }
            Display::Lines { .. } => {}
        }
    }

    /// Removes the bar. The command prints its result to stdout.
    pub(crate) fn finish(self) {
        if let Display::Bar(bar) = self.display {
            bar.finish_and_clear();
        }
    }
}
