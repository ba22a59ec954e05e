//! Warnings about input. Settings are parsed more than once and before the log format is known, so each warning is kept
//! until then and printed once.

use std::sync::{Mutex, PoisonError};

use crate::failure::warn;

/// The maximum number of distinct warnings. Every line of an input file could cause a different one.
const MAX_WARNINGS: usize = 20;

struct Warnings {
    seen: Vec<String>,
    print: Option<fn(&str)>,
}

static WARNINGS: Mutex<Warnings> = Mutex::new(Warnings { seen: Vec::new(), print: None });

pub(crate) fn add(warning: String) {
    let mut warnings = WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
    if warnings.seen.len() < MAX_WARNINGS && !warnings.seen.contains(&warning) {
        if let Some(print) = warnings.print {
            print(&warning);
        }
        warnings.seen.push(warning);
    }
}

/// Prints earlier and later warnings to stderr, unless they already go to the log.
pub(crate) fn print_as_text() {
    print_with(warn);
}

/// Logs earlier and later warnings, unless they already go to stderr.
pub(crate) fn print_to_log() {
    print_with(|warning| tracing::warn!(target: "posthaste", "{warning}"));
}

fn print_with(print: fn(&str)) {
    let mut warnings = WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
    if warnings.print.is_none() {
        warnings.seen.iter().for_each(|warning| print(warning));
        warnings.print = Some(print);
    }
}
