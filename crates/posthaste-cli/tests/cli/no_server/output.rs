//! Output to closed pipes, full disks and streams that are not terminals.

use std::fs::OpenOptions;
use std::process::Stdio;

use crate::support::{Fixture, RunResult, bare_command, run};

const READING: &[&[&str]] = &[
    &["status"],
    &["status", "--json"],
    &["list"],
    &["list", "--json"],
    &["migrate", "--print"],
    &["migrate", "--check"],
    &["redrive", "--all"],
    &["purge", "--older-than", "1d"],
    &["enqueue", "--event-type", "e"],
    &["--help"],
    &["--version"],
];

#[test]
fn a_closed_pipe_is_not_an_error() {
    let fixture = Fixture::new();
    for arguments in READING {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let child = fixture.command(arguments).stdout(writer).stderr(Stdio::piped()).spawn().unwrap();
        let result = RunResult::new(child.wait_with_output().unwrap());
        assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{arguments:?}");
    }
}

#[test]
fn a_full_disk_is_an_error() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    for arguments in READING.iter().filter(|arguments| !arguments[0].starts_with("--")) {
        let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
        let child = fixture.command(arguments).stdout(full).stderr(Stdio::piped()).spawn().unwrap();
        RunResult::new(child.wait_with_output().unwrap()).failed_with(1, &["the output cannot be written"]);
    }
}

#[test]
fn a_closed_stderr_does_not_cause_a_panic() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    for (arguments, code) in [
        (&["relay", "--to=stdout", "--drain", "-v"][..], 0),
        (&["status", "--nonsense"], 2),
        (&["list", "7"], 2),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let child = fixture.command(arguments).stdout(Stdio::piped()).stderr(writer).spawn().unwrap();
        assert_eq!(RunResult::new(child.wait_with_output().unwrap()).code, code, "{arguments:?}");
    }
}

#[test]
fn there_are_no_colours_without_a_terminal() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "bad"]);
    fixture.dead_letter_bad_messages();
    for arguments in READING.iter().chain([&["relay", "--to=stdout", "--drain", "-v"][..]].iter()) {
        let result = fixture.run(arguments);
        assert!(!result.stdout.contains('\x1b') && !result.stderr.contains('\x1b'), "{result:?}");
    }
}

#[test]
fn text_from_the_database_cannot_control_the_terminal() {
    let fixture = Fixture::new();
    let id =
        fixture.enqueue_one(&["--event-type", "a\x1b[31mb", "--payload", "c\x1b[2Jd", "--header", "e=\x07"]);
    for text in [fixture.ok(&["list"]), fixture.ok(&["show", &id])] {
        assert!(!text.contains(['\x1b', '\x07']), "{text:?}");
    }
    assert_eq!(fixture.show(&id)["payload"], "c\x1b[2Jd");
}

#[test]
fn every_command_has_help_and_a_version_exists() {
    let commands =
        ["demo", "migrate", "enqueue", "relay", "status", "list", "show", "redrive", "discard", "purge"];
    let help = run(bare_command(&["--help"]), b"").succeeded();
    for command in commands {
        assert!(help.contains(&format!("\n  {command} ")), "{command} is not in {help}");
        let help = run(bare_command(&[command, "--help"]), b"").succeeded();
        assert!(help.contains("Examples:") && help.contains("--database-url"), "{help}");
    }
    assert!(run(bare_command(&["--version"]), b"").succeeded().starts_with("posthaste "));
}

#[test]
fn a_stdout_that_cannot_be_written_publishes_nothing() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    let null = OpenOptions::new().read(true).open("/dev/null").unwrap();
    let child = fixture
        .command(&["relay", "--to=stdout", "--drain"])
        .stdout(null)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    RunResult::new(child.wait_with_output().unwrap()).failed_with(1, &["stdout is open for reading only"]);
    assert_eq!(fixture.status()["ready"], 1);
}

#[test]
fn a_closed_stdout_causes_a_warning() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    let null = OpenOptions::new().read(true).write(true).open("/dev/null").unwrap();
    let child = fixture
        .command(&["relay", "--to=stdout", "--once"])
        .stdout(null)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let result = RunResult::new(child.wait_with_output().unwrap());
    assert!(result.stderr.contains("stdout is closed or the null device"), "{}", result.stderr);
}

#[test]
fn help_lists_options_under_the_heading_of_their_subject() {
    for (command, option, heading) in [
        (&["relay", "-h"][..], "--to <", "Destinations and routes"),
        (&["relay", "-h"], "--to-file <", "Destinations and routes"),
        (&["relay", "-h"], "--fail-fast", "Startup"),
        (&["relay", "-h"], "--drain", "When to exit"),
        (&["doctor", "-h"], "--to <", "Destinations and routes"),
        (&["bench", "drain", "-h"], "--json", "Output"),
    ] {
        let help = run(bare_command(command), b"").succeeded();
        let (before, _) = help.split_once(&format!("\n      {option}")).expect(option);
        let found = before.lines().rfind(|line| line.starts_with(char::is_alphabetic)).unwrap();
        assert!(found.starts_with(heading), "{command:?} lists {option} under {found}");
    }
}
