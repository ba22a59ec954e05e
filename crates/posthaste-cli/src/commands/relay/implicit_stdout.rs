//! Guards against consuming an outbox by accident when no destination is configured.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use crate::failure::Failure;

const WARNING: &str = "no destination is set: messages will be written to stdout and marked as published";
const HINT: &str = "set a destination with --to, or confirm this one with --to stdout";
const MAX_ANSWER_BYTES: u64 = 1024;

/// Asks for confirmation on an interactive terminal, and logs a warning anywhere else.
pub(super) fn confirm() -> Result<(), Failure> {
    if !is_interactive() {
        tracing::warn!("{WARNING}; {HINT}");
        return Ok(());
    }
    let mut answer = String::new();
    let asked = write!(io::stderr(), "warning: {WARNING}\nContinue? [y/N] ")
        .and_then(|()| io::stdin().lock().take(MAX_ANSWER_BYTES).read_line(&mut answer));
    if asked.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        return Ok(());
    }
    Err(Failure::failed("cancelled; no message was published").hint(HINT))
}

fn is_interactive() -> bool {
    // A background job that reads from its terminal is suspended.
    #[cfg(unix)]
    if rustix::termios::tcgetpgrp(io::stdin())
        .is_ok_and(|foreground| foreground != rustix::process::getpgrp())
    {
        return false;
    }
    io::stdin().is_terminal() && io::stderr().is_terminal()
}
