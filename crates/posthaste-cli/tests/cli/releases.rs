//! Compatibility with every release. `released/releases.txt` lists the releases with their commits. The files in
//! `released/VERSION/` record a release and never change.

use std::cell::Cell;
use std::path::Path;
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
const FIRST_RELEASE: &str = "0.1.0";

/// The version and the commit of each release, oldest first.
static RELEASED: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    include_str!("releases/released/releases.txt").lines().map(|line| line.split_once(' ').unwrap()).collect()
});

/// Whether `release` is `version` or a later one.
fn is_at_least(release: &str, version: &str) -> bool {
    let position = |wanted| RELEASED.iter().position(|(version, _)| *version == wanted).expect(wanted);
    position(release) >= position(version)
}

/// Whether a release has adopted tables, relay reports and many outboxes.
fn has_adoption(release: &str) -> bool {
    is_at_least(release, "0.1.2")
}

fn has_fan_out(release: &str) -> bool {
    is_at_least(release, "0.1.3")
}

/// Whether a release has `init` and the addition `history`.
fn has_init(release: &str) -> bool {
    is_at_least(release, "0.1.5")
}

/// The versions of all releases, oldest first, or the one in `POSTHASTE_TEST_RELEASE`.
static SELECTED: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let Ok(wanted) = std::env::var("POSTHASTE_TEST_RELEASE") else {
        return RELEASED.iter().map(|(version, _)| *version).collect();
    };
    let found = RELEASED.iter().find(|(version, commit)| [*version, *commit].contains(&wanted.as_str()));
    vec![found.expect("POSTHASTE_TEST_RELEASE is not in releases.txt").0]
});

thread_local! {
    static SAMPLES_EVERY_RELEASE: Cell<bool> = const { Cell::new(false) };
}

/// Prints each release, to identify it in failures.
fn releases() -> impl DoubleEndedIterator<Item = &'static str> {
    SELECTED.iter().copied().inspect(|release| println!("release {release}"))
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

/// A file of a release. A release without that file shares the latest earlier one.
fn recorded(release: &str, name: &str) -> String {
    let versions = RELEASED.iter().rev().filter(|(version, _)| is_at_least(release, version));
    let mut paths = versions.map(|(version, _)| Path::new(RECORDS).join(version).join(name));
    std::fs::read_to_string(paths.find(|path| path.exists()).expect(name)).unwrap()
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
