//! Runs an example as a process, and stops it with SIGTERM (as systemd and Kubernetes do) or SIGINT (Ctrl-C).

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

pub const SIGNALS: [&str; 2] = ["TERM", "INT"];

pub struct Program {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Program {
    /// Starts the program. Its stdin stays open.
    pub fn start(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    pub fn write_line(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// Waits for a line with this prefix, and returns the rest of that line.
    pub fn wait_for_line(&mut self, start: &str) -> String {
        let found = self.lines.find_map(|line| line.unwrap().strip_prefix(start).map(str::to_owned));
        found.unwrap_or_else(|| panic!("the program exited without printing {start:?}"))
    }

    /// Sends the signal, and asserts that the program exits successfully.
    pub fn stop_with(mut self, signal: &str) {
        // `wait` would close stdin.
        let _input = self.child.stdin.take();
        let process = self.child.id().to_string();
        assert!(Command::new("kill").args(["-s", signal, &process]).status().unwrap().success());
        let status = self.child.wait().unwrap();
        assert!(status.success(), "{signal}: {status}");
    }
}

impl Drop for Program {
    /// Kills a program that a failed test left running.
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
