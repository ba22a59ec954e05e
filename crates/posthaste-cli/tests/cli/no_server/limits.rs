//! Oversized input is refused early, and errors do not echo it raw.

use std::io::{self, Read};
use std::process::Stdio;

use serde_json::json;

use crate::support::{Fixture, RunResult, Watchdog};

#[test]
fn oversized_input_is_refused_before_it_ends() {
    let fixture = Fixture::new();
    for (arguments, limit) in [
        (["status", "--config", "/dev/stdin"], "1048576 bytes"),
        (["status", "--database-url-file", "/dev/stdin"], "65536 bytes"),
        (["relay", "--to-file", "/dev/stdin"], "65536 bytes"),
        (["relay", "--listen-url-file", "/dev/stdin"], "65536 bytes"),
        (["relay", "--set", "destinations.a.to_file=/dev/stdin"], "65536 bytes"),
        (["enqueue", "--ndjson", "/dev/stdin"], "8388608 bytes"),
        (["enqueue", "--ndjson", "-"], "8388608 bytes"),
    ] {
        let mut child =
            fixture.command(&arguments).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let _watchdog = Watchdog::new(&child);
        let written = io::copy(&mut io::repeat(b'x').take(16 << 20), &mut child.stdin.take().unwrap());
        RunResult::new(child.wait_with_output().unwrap()).failed_with(2, &[limit]);
        assert!(written.is_err(), "{arguments:?} read all of its input");
    }
}

#[test]
fn errors_escape_and_truncate_what_they_quote() {
    let fixture = Fixture::new();
    for name in ["\x1b[2J\x07\u{9b}\r".to_owned(), "é".repeat(450_000), "a \n".repeat(200_000)] {
        let argument: String = name.chars().take(50_000).collect();
        let line = fixture.file("line", json!({ &name: 1 }).to_string());
        let config = fixture.file("config", format!("{} = 1", json!(name)));
        for (arguments, cause) in [
            (["enqueue", "--ndjson", &line], "unknown field"),
            (["status", "--config", &config], "there is no key"),
            (["status", "--config", &argument], "cannot be read"),
            (["relay", "--lease", &argument], "--lease"),
        ] {
            let result = fixture.run(&arguments);
            assert!(result.stderr.len() < 4_000, "{cause}: {} bytes", result.stderr.len());
            assert!(!result.stderr.contains(|c: char| c.is_control() && c != '\n'), "{result:?}");
            result.failed_with(2, &[cause]);
        }
    }
}
