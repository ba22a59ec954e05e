//! Yes-or-no questions on an interactive terminal.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use crate::failure::Failure;
use crate::output::printable_lines;

const MAX_ANSWER_BYTES: u64 = 1024;

/// Asks on stderr. Any answer but `y` or `yes` declines.
pub(crate) fn ask(question: &str) -> bool {
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{} [y/N] ", printable_lines(question))
        .and_then(|()| io::stdin().lock().take(MAX_ANSWER_BYTES).read_line(&mut answer));
    asked.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

/// Asks before a change, and fails if it is declined.
pub(crate) fn require(question: &str) -> Result<(), Failure> {
    if ask(question) {
        return Ok(());
    }
    Err(Failure::failed("not confirmed; nothing was changed").hint("pass --yes to skip the question"))
}

/// Whether a user can see a question and answer it.
pub(crate) fn is_interactive() -> bool {
    // A background job that reads from its terminal is suspended.
    if rustix::termios::tcgetpgrp(io::stdin())
        .is_ok_and(|foreground| foreground != rustix::process::getpgrp())
    {
        return false;
    }
    io::stdin().is_terminal() && io::stderr().is_terminal()
}
