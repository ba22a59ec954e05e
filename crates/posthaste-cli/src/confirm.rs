//! Yes-or-no questions on an interactive terminal.

use std::io::{self, BufRead, IsTerminal, Read, Write};

const MAX_ANSWER_BYTES: u64 = 1024;

/// Asks on stderr. Any answer but `y` or `yes` declines.
pub(crate) fn ask(question: &str) -> bool {
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{} [y/N] ", crate::escape::printable_lines(question))
        .and_then(|()| io::stdin().lock().take(MAX_ANSWER_BYTES).read_line(&mut answer));
    asked.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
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
