//! The `posthaste.toml` of the working directory.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::process::Command;

use crate::support::{Fixture, RunResult, bare_command, isolated_command, json_lines, run};

const NOTE: &str = "using posthaste.toml from the working directory";
const NO_DATABASE: &str = "no database is configured";
const SETTINGS: &str = "[database]\nurl = 'sqlite:outbox.db'\n[relay]\nto = 'stdout'\n";

fn with_file(settings: &str) -> Fixture {
    let fixture = Fixture::new();
    fixture.file("posthaste.toml", settings);
    set_mode(&fixture, 0o644);
    fixture
}

fn set_mode(fixture: &Fixture, mode: u32) {
    fs::set_permissions(fixture.path("posthaste.toml"), Permissions::from_mode(mode)).unwrap();
}

/// A command in the fixture's directory, without its database URL.
fn command(fixture: &Fixture, line: &str) -> Command {
    let mut command = bare_command(&line.split(' ').collect::<Vec<_>>());
    command.current_dir(fixture.path(""));
    command
}

fn run_here(fixture: &Fixture, line: &str) -> RunResult {
    run(command(fixture, line), b"")
}

#[track_caller]
fn assert_ignored(fixture: &Fixture, reason: &str) {
    let result = run_here(fixture, "status");
    assert_eq!(result.code, 2, "{result:?}");
    assert!(result.stderr.contains(reason) && result.stderr.contains(NO_DATABASE), "{result:?}");
}

#[test]
fn every_command_says_that_it_uses_the_file_and_changes_name_the_database() {
    let fixture = with_file(SETTINGS);
    for (line, is_change) in [
        ("migrate", true),
        ("enqueue --event-type e", true),
        ("relay --drain", true),
        ("pause default", true),
        ("resume default", true),
        ("redrive --all --yes", true),
        ("discard --all --yes", true),
        ("cleanup --once --retention 7d", true),
        ("status", false),
        ("list", false),
        ("doctor", false),
        ("config check", false),
    ] {
        let result = run_here(&fixture, line);
        assert_eq!((result.code, result.stderr.matches(NOTE).count()), (0, 1), "{line}: {result:?}");
        assert_eq!(
            result.stderr.contains("the database is sqlite:outbox.db"),
            is_change,
            "{line}: {result:?}"
        );
        assert!(!result.stdout.contains(NOTE), "{line}");
    }
    assert_eq!(fixture.status()["published"], 1);
}

#[test]
fn the_databases_of_many_outboxes_are_named_without_passwords() {
    let remote = "[outboxes.remote]\nurl = 'postgres://app:s3cret@127.0.0.1:1/shop'";
    let fixture = with_file(&format!("{SETTINGS}[outboxes.local]\n{remote}"));

    let all = run_here(&fixture, "migrate").stderr;
    assert!(all.contains("the databases are postgres://app:***@127.0.0.1:1/shop, sqlite:outbox.db"), "{all}");
    assert!(!all.contains("s3cret"), "{all}");
    let one = run_here(&fixture, "migrate --outbox local").stderr;
    assert!(one.contains("the database is sqlite:outbox.db"), "{one}");
}

#[test]
fn a_json_log_has_the_notes_as_events() {
    let fixture = with_file(&format!("{SETTINGS}[log]\nformat = 'json'"));
    let events = json_lines(&run_here(&fixture, "relay --drain").stderr);
    assert_eq!(events[0]["message"], NOTE);
    assert_eq!(events[1]["message"], "the database is sqlite:outbox.db");
}

#[test]
fn the_file_is_not_read_if_a_database_or_another_file_is_given() {
    let fixture = with_file("not TOML");
    let url_file = fixture.file("url", fixture.url());
    let other = fixture.file("other.toml", SETTINGS);

    for (option, variable, value) in [
        ("--database-url", "POSTHASTE_DATABASE_URL", &fixture.url()),
        ("--database-url-file", "POSTHASTE_DATABASE_URL_FILE", &url_file),
        ("--config", "POSTHASTE_CONFIG", &other),
    ] {
        let mut with_variable = command(&fixture, "status");
        with_variable.env(variable, value);
        for result in [run(with_variable, b""), run_here(&fixture, &format!("status {option} {value}"))] {
            assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{option}");
        }

        // A script's unset variable must not select the database of the working directory.
        let empty = run_here(&fixture, &format!("status {option}="));
        assert!(empty.code == 2 && !empty.stderr.contains(NOTE), "{empty:?}");
    }
    run_here(&fixture, "completions bash").succeeded();
    run_here(&fixture, "bench drain").failed_with(2, &[NO_DATABASE]);
    assert!(run_here(&fixture, "status").stderr.contains("posthaste.toml, line 1"));
}

#[test]
fn a_file_that_others_can_write_needs_the_option() {
    let fixture = with_file(SETTINGS);
    for mode in [0o664, 0o646] {
        set_mode(&fixture, mode);
        assert_ignored(&fixture, "other users can write it");
    }
    run_here(&fixture, "status --config posthaste.toml").succeeded();

    fs::rename(fixture.path("posthaste.toml"), fixture.path("target.toml")).unwrap();
    symlink("target.toml", fixture.path("posthaste.toml")).unwrap();
    assert_ignored(&fixture, "other users can write it");
    set_mode(&fixture, 0o644);
    run_here(&fixture, "status").succeeded();
}

#[test]
fn a_file_or_link_of_another_user_is_ignored() {
    const NOBODY: u32 = 65_534;

    let fixture = with_file(SETTINGS);
    let path = fixture.path("posthaste.toml");
    lchown(&path, Some(NOBODY), None).unwrap();
    assert_ignored(&fixture, "another user owns it");

    fs::rename(&path, fixture.path("target.toml")).unwrap();
    symlink("target.toml", &path).unwrap();
    assert_ignored(&fixture, "another user owns it");

    lchown(fixture.path("target.toml"), Some(0), None).unwrap();
    lchown(&path, Some(NOBODY), None).unwrap();
    assert_ignored(&fixture, "another user owns it");
}

#[test]
fn a_pipe_is_not_opened() {
    let fixture = Fixture::bare();
    let mut mkfifo = isolated_command("mkfifo", &["-m", "600"]);
    mkfifo.arg(fixture.path("posthaste.toml"));
    run(mkfifo, b"").succeeded();
    assert_ignored(&fixture, "not a regular file");
}

#[test]
fn the_file_from_init_is_found_under_any_umask() {
    let fixture = Fixture::bare();
    let script =
        "umask 0; $0 init --database-url sqlite:outbox.db --to null && $0 migrate && $0 relay --drain";
    let mut shell = isolated_command("sh", &["-c", script, env!("CARGO_BIN_EXE_posthaste")]);
    shell.current_dir(fixture.path(""));
    run(shell, b"").succeeded();
}
