//! `migrate`, and missing or unusable databases.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Stdio;

use crate::support::{Fixture, RunResult, bare_command, run};

/// Commands that need a database with tables.
pub(crate) const COMMANDS: &[&[&str]] = &[
    &["status"],
    &["list"],
    &["show", "01890a5d-ac96-774b-bcce-b302099a8057"],
    &["enqueue", "--event-type", "e"],
    &["relay", "--to=stdout", "--drain"],
    // Without the flag, the relay would wait for an unavailable server.
    &["relay", "--to=stdout", "--fail-fast"],
    &["redrive", "--all"],
    &["discard", "--all-dead"],
    &["purge", "--older-than", "1d"],
    &["partitions", "--once"],
];

#[test]
fn migrate_creates_the_file_and_is_idempotent() {
    let fixture = Fixture::bare();
    let applied = fixture.ok(&["migrate"]);
    assert!(applied.contains("applied 1: "), "{applied}");
    assert_eq!(fixture.ok(&["migrate"]), "up to date\n");
    assert_eq!(fixture.ok(&["migrate", "--check"]), "up to date\n");
}

#[test]
fn check_fails_while_migrations_are_pending_and_changes_nothing() {
    let fixture = Fixture::bare();
    let result = fixture.run(&["migrate", "--check"]);
    assert!(result.code == 1 && result.stdout.starts_with("pending: create the file "), "{result:?}");
    assert!(!fixture.database().exists());
    rusqlite::Connection::open(fixture.database()).unwrap().execute_batch("CREATE TABLE t (x)").unwrap();
    for _ in 0..2 {
        let result = fixture.run(&["migrate", "--check"]);
        assert_eq!(result.code, 1);
        assert!(result.stdout.starts_with("pending 1: "), "{result:?}");
    }
}

#[test]
fn printed_migrations_create_the_same_tables() {
    let fixture = Fixture::bare();
    let sql = run(bare_command(&["migrate", "--print"]), b"").succeeded();
    assert!(!fixture.database().exists());
    rusqlite::Connection::open(fixture.database()).unwrap().execute_batch(&sql).unwrap();
    fixture.ok(&["enqueue", "--event-type", "e"]);
    assert_eq!(fixture.ok(&["migrate", "--check"]), "up to date\n");
    assert_eq!(fixture.drain().len(), 1);
}

#[test]
fn two_tables_in_one_database_are_independent() {
    let fixture = Fixture::new();
    fixture.ok(&["migrate", "--table", "other"]);
    fixture.ok(&["enqueue", "--event-type", "a"]);
    fixture.ok(&["enqueue", "--event-type", "b", "--table", "other"]);
    let lines = fixture.ok(&["--table", "other", "relay", "--to=stdout", "--drain", "-q"]);
    assert!(lines.contains("\"event_type\":\"b\"") && lines.lines().count() == 1, "{lines}");
    assert_eq!(fixture.status()["ready"], 1);
}

#[test]
fn concurrent_migrate_commands_apply_once() {
    let fixture = Fixture::bare();
    let children: Vec<_> = (0..6)
        .map(|_| fixture.command(&["migrate"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
        .collect();
    let result: Vec<_> = children
        .into_iter()
        .map(|child| RunResult::new(child.wait_with_output().unwrap()).succeeded())
        .collect();
    let applied = result.iter().filter(|stdout| stdout.contains("applied 1")).count();
    assert_eq!(applied, 1, "{result:?}");
    fixture.ok(&["migrate", "--check"]);
}

#[test]
fn a_missing_database_is_reported() {
    for arguments in COMMANDS {
        let fixture = Fixture::bare();
        fixture.run(arguments).failed_with(1, &["posthaste migrate"]);
        assert!(!fixture.database().exists(), "{arguments:?} made a file");
    }
    let fixture = Fixture::bare();
    let url = format!("sqlite:{}", fixture.path("nowhere/outbox.db").display());
    run(bare_command(&["migrate", "--database-url", &url]), b"")
        .failed_with(2, &["directory does not exist"]);
}

#[test]
fn an_unmigrated_database_is_reported() {
    let fixture = Fixture::bare();
    rusqlite::Connection::open(fixture.database()).unwrap().execute_batch("CREATE TABLE t (x)").unwrap();
    for arguments in COMMANDS {
        fixture.run(arguments).failed_with(1, &["posthaste migrate"]);
    }
}

#[test]
fn a_schema_newer_than_the_binary_is_refused() {
    let fixture = Fixture::new();
    let database = rusqlite::Connection::open(fixture.database()).unwrap();
    let columns = "INSERT INTO outbox_migrations (version, name) VALUES (9999, 'from the future')";
    database.execute_batch(columns).unwrap();
    for arguments in COMMANDS.iter().chain([&["migrate"][..], &["migrate", "--check"]].iter()) {
        fixture.run(arguments).failed_with(1, &["newer"]);
    }
}

#[test]
fn an_unrelated_table_with_the_same_name_is_kept() {
    let fixture = Fixture::bare();
    let database = rusqlite::Connection::open(fixture.database()).unwrap();
    database.execute_batch("CREATE TABLE outbox (letter TEXT); INSERT INTO outbox VALUES ('dear')").unwrap();
    fixture.run(&["migrate"]).failed_with(1, &["hint: choose another name with --table"]);
    let kept: String = database.query_row("SELECT letter FROM outbox", [], |row| row.get(0)).unwrap();
    assert_eq!(kept, "dear");
}

#[test]
fn a_file_that_is_not_a_database_is_refused() {
    let fixture = Fixture::bare();
    fs::write(fixture.database(), "Dear diary, ".repeat(500)).unwrap();
    for arguments in COMMANDS.iter().chain([&["migrate"][..]].iter()) {
        fixture.run(arguments).failed_with(2, &["not an SQLite database"]);
    }
    let directory = format!("sqlite:{}", fixture.path("").display());
    run(bare_command(&["status", "--database-url", &directory]), b"").failed_with(2, &["directory"]);
}

#[test]
fn a_read_only_database_file_is_reported() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    let binary = fixture.path("posthaste");
    fs::copy(env!("CARGO_BIN_EXE_posthaste"), &binary).unwrap();
    let mode =
        |path: &std::path::Path, mode| fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap();
    mode(&binary, 0o755);
    mode(&fixture.database(), 0o444);
    mode(&fixture.path(""), 0o555);
    // Root ignores file permissions, so the command runs as another user.
    let is_root = fs::OpenOptions::new().append(true).open(fixture.database()).is_ok();
    for arguments in [&["enqueue", "--event-type", "e"][..], &["relay", "--to=stdout", "--drain"]] {
        let mut command = crate::support::isolated_command(&binary, arguments);
        command.env("POSTHASTE_DATABASE_URL", fixture.url()).current_dir(fixture.path(""));
        if is_root {
            command.uid(65_534).gid(65_534);
        }
        run(command, b"").failed_with(1, &["check the permissions of the file"]);
    }
    mode(&fixture.path(""), 0o755);
    mode(&fixture.database(), 0o644);
    assert_eq!(fixture.status()["ready"], 1);
}

#[test]
fn only_the_first_branches_come_with_a_note_about_running_relays() {
    let fixture = Fixture::new();
    let has_note =
        |options: &[&str]| fixture.run(&[&["migrate"], options].concat()).stderr.contains("--to-name");
    assert!(has_note(&["--add-branch=a,b", "--dry-run"]));
    assert!(has_note(&["--add-branch=a,b", "--print"]));
    assert!(has_note(&["--add-branch=a,b"]));
    assert!(!has_note(&["--add-branch=a,b,c"]));
}
