//! Runs the binary on a terminal.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use super::{Fixture, RunResult, Watchdog};

/// Runs a command with stdin and stderr on a terminal, and types `answer` if it asks a question.
pub(crate) fn on_terminal(fixture: &Fixture, arguments: &[&str], answer: &str) -> RunResult {
    let mut controller = File::from(openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap());
    grantpt(&controller).unwrap();
    unlockpt(&controller).unwrap();
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let terminal = rustix::fs::open(ptsname(&controller, Vec::new()).unwrap(), flags, Mode::empty()).unwrap();
    let stdin = terminal.try_clone().unwrap();
    let child =
        fixture.command(arguments).stdin(stdin).stderr(terminal).stdout(Stdio::piped()).spawn().unwrap();
    let _watchdog = Watchdog::new(&child);
    let mut shown = Vec::new();
    // The read fails once the command has exited.
    if BufReader::new(&controller).read_until(b'?', &mut shown).is_ok() && shown.ends_with(b"?") {
        controller.write_all(answer.as_bytes()).unwrap();
    }
    RunResult {
        stderr: String::from_utf8(shown).unwrap(),
        ..RunResult::new(child.wait_with_output().unwrap())
    }
}
