//! Warnings and notes about input. Settings are parsed more than once and before the log format is known, so each line is
//! kept until then and printed once.

use std::sync::{Mutex, PoisonError};

use crate::failure::{diagnostic, warn};

/// The maximum number of distinct lines. Every line of an input file could cause a different one.
const MAX_LINES: usize = 20;

#[derive(PartialEq)]
enum Line {
    Warning(String),
    Note(String),
}

struct Lines {
    seen: Vec<Line>,
    print: Option<fn(&Line)>,
}

static LINES: Mutex<Lines> = Mutex::new(Lines { seen: Vec::new(), print: None });

pub(crate) fn add(warning: String) {
    add_line(Line::Warning(warning));
}

pub(crate) fn add_note(note: String) {
    add_line(Line::Note(note));
}

fn add_line(line: Line) {
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    if lines.seen.len() < MAX_LINES && !lines.seen.contains(&line) {
        if let Some(print) = lines.print {
            print(&line);
        }
        lines.seen.push(line);
    }
}

/// Prints earlier and later lines to stderr, unless they already go to the log.
pub(crate) fn print_as_text() {
    print_with(|line| match line {
        Line::Warning(text) => warn(text),
        Line::Note(text) => diagnostic("note", text),
    });
}

/// Logs earlier and later lines, unless they already go to stderr.
pub(crate) fn print_to_log() {
    print_with(|line| match line {
        Line::Warning(text) => tracing::warn!(target: "posthaste", "{text}"),
        Line::Note(text) => tracing::info!(target: "posthaste", "{text}"),
    });
}

fn print_with(print: fn(&Line)) {
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    if lines.print.is_none() {
        lines.seen.iter().for_each(print);
        lines.print = Some(print);
    }
}
