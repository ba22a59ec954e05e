//! Compatibility with every release. The files in `released/COMMIT/` record a release and never change.

use std::cell::Cell;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use crate::support::{Fixture, Running, isolated_command, run};

mod adoption;
mod api;
mod branches;
mod configuration;
mod interface;
mod mixed;
mod upgrade;
mod versions;
mod wire;

const CURRENT: &str = env!("CARGO_BIN_EXE_posthaste");
const ADD_INDEX: [&str; 3] = ["migrate", "--add", "idempotency-key-index"];

const RECORDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/releases/released");
/// 0.1.0 has no schema additions, enqueue routines or cancelled messages.
const FIRST_RELEASE: &str = "986bd30";

/// Whether a release has adopted tables, relay reports and many outboxes, which came with 0.1.2.
fn has_adoption(release: &str) -> bool {
    ![FIRST_RELEASE, "e17e3aa"].contains(&release)
}

/// Whether a release has fan-out, which came with 0.1.3.
fn has_fan_out(release: &str) -> bool {
    has_adoption(release) && release != "6c31427"
}

/// Whether a release has `init` and the addition `history`, which came with 0.1.5.
fn has_init(release: &str) -> bool {
    has_fan_out(release) && !["f3a4eb7", "7e38aa27"].contains(&release)
}

/// The commits of all releases, oldest first, or the one in `POSTHASTE_TEST_RELEASE`.
static COMMITS: LazyLock<Vec<String>> = LazyLock::new(|| {
    if let Ok(release) = std::env::var("POSTHASTE_TEST_RELEASE") {
        return vec![release];
    }

    let records = std::fs::read_dir(RECORDS).unwrap();
    let mut commits: Vec<_> =
        records.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let changelog =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../CHANGELOG.md")).unwrap();
    let headings: Vec<_> = changelog.lines().rev().filter(|line| line.starts_with("## ")).collect();
    commits.sort_by_key(|commit| headings.iter().position(|heading| heading.contains(commit)).expect(commit));
    commits
});

thread_local! {
    static SAMPLES_EVERY_RELEASE: Cell<bool> = const { Cell::new(false) };
}

/// Prints each release, to identify it in failures.
fn releases() -> impl DoubleEndedIterator<Item = &'static str> {
    COMMITS.iter().map(String::as_str).inspect(|release| println!("release {release}"))
}

/// The oldest and the newest of these releases. Within [`every_release`], all of them.
fn sample(mut releases: impl DoubleEndedIterator<Item = &'static str>) -> impl Iterator<Item = &'static str> {
    let limit = if SAMPLES_EVERY_RELEASE.get() { usize::MAX } else { 2 };
    let oldest = releases.next();
    oldest.into_iter().chain(releases.rev()).take(limit)
}

fn every_release(test: impl FnOnce()) {
    SAMPLES_EVERY_RELEASE.set(true);
    test();
    SAMPLES_EVERY_RELEASE.set(false);
}

fn recorded(release: &str, name: &str) -> String {
    std::fs::read_to_string(format!("{RECORDS}/{release}/{name}")).unwrap()
}

/// The name of the schema or database in which the tables were recorded.
const RECORDED_SCHEMA: &str = "posthaste_fixture";

/// Loads a recorded dump into the fixture's schema or database.
fn load(fixture: &Fixture, database: &str, dump: &str) {
    match database {
        "sqlite" => rusqlite::Connection::open(fixture.database()).unwrap().execute_batch(dump).unwrap(),
        "postgres" => drop(fixture.schema().raw_sql(&dump.replace(RECORDED_SCHEMA, &fixture.schema().name))),
        _ => {
            let name = &fixture.mysql().name;
            fixture.mysql().raw_sql(&format!("USE {name}; {}", dump.replace(RECORDED_SCHEMA, name)));
        }
    }
}

/// One version of the binary, on a test's database.
struct Binary<'a> {
    path: &'a str,
    fixture: &'a Fixture,
}

impl Binary<'_> {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = isolated_command(self.path, arguments);
        command.env("POSTHASTE_DATABASE_URL", self.fixture.url()).current_dir(self.fixture.path(""));
        command
    }

    fn ok(&self, arguments: &[&str]) -> String {
        run(self.command(arguments), b"").succeeded()
    }

    fn enqueue(&self, lines: &str) {
        run(self.command(&["enqueue", "--ndjson", "-"]), lines.as_bytes()).succeeded();
    }

    fn start(&self, arguments: &[&str], stdout: impl Into<Stdio>) -> Running {
        let mut command = self.command(arguments);
        Running::new(command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped()).spawn().unwrap())
    }
}

#[test]
fn the_sample_has_the_oldest_and_the_newest_release_and_the_slow_tier_has_all() {
    let sampled = || sample(["a", "b", "c", "d"].into_iter()).collect::<Vec<_>>();
    assert_eq!(sampled(), ["a", "d"]);
    every_release(|| assert_eq!(sampled(), ["a", "d", "c", "b"]));
}
