//! This version deletes no row that a release keeps, given the same database and the same configuration.

use std::collections::BTreeSet;
use std::process::Stdio;

use posthaste_test_macros::matrix;

use super::aged::{AgedDatabase, RELEASES, ROUTES, Row, Shape};
use super::{released_binary, stop};
use crate::releases::{Binary, CURRENT, recorded};
use crate::support::{Engine, HttpRelay};

/// Rows that this version deletes on purpose, although a release keeps them.
struct Accepted {
    kept_by: &'static [&'static str],
    applies: fn(&Case, &Row) -> bool,
    reason: &'static str,
}

const ACCEPTED: &[Accepted] = &[
    Accepted {
        kept_by: &["0.1.3"],
        applies: |case, row| case.has_any(&["--drain", "--once"]) && case.may_clean(row),
        reason: "Since 0.1.4, a drain with an explicit retention cleans up. Otherwise an outbox that only cron \
                 drains would grow for ever. Its summary says what it deleted.",
    },
    Accepted {
        // How far a release gets within the run depends on the machine's load.
        kept_by: &["0.1.3", "0.1.4", "0.1.5", "0.1.6", "0.1.7"],
        applies: |case, row| {
            let is_deleted_when_published = case.has_any(&["delete"]) && row.label == "forwarded";
            case.has_any(&["--for"]) && (case.may_clean(row) || is_deleted_when_published)
        },
        reason: "Since 0.1.4, a relay with an explicit retention starts its first cleanup at once.",
    },
    Accepted {
        kept_by: &["0.1.3"],
        applies: |case, row| case.has_routes && case.has_any(&["--upkeep-every"]) && is_retired(row),
        reason: "Since 0.1.4, copies expire after their destination has left the configuration. Nothing else would \
                 delete them.",
    },
    Accepted {
        kept_by: &["0.1.3"],
        applies: |case, row| {
            let is_selected =
                row.label == "expired" || case.has_any(&["--include-dead", "--event-type", "--all"]);
            case.has_any(&["cleanup", "purge", "discard"]) && row.branch() == Some("removed") && is_selected
        },
        reason: "Since 0.1.4, commands find every branch in the catalog. 0.1.3 overlooked a removed one.",
    },
    Accepted {
        kept_by: &["0.1.3"],
        applies: |case, row| {
            // MySQL always drops dead letters with their partition.
            let is_selected = matches!(row.label, "expired" | "dead");
            case.line.starts_with("partitions")
                && case.has_any(&["7d"])
                && row.branch().is_some()
                && is_selected
        },
        reason: "Since 0.1.4, `partitions` applies its retention to the branches, which have no partitions. Their \
                 relays run with `--retain forever`, so they would grow for ever.",
    },
];

fn is_retired(row: &Row) -> bool {
    matches!(row.branch(), Some("departed" | "removed")) && row.label == "expired"
}

/// A command line with its configuration file.
struct Case {
    line: String,
    /// Says what the file is, in failures.
    file_name: String,
    file: String,
    has_routes: bool,
}

impl Case {
    fn has_any(&self, words: &[&str]) -> bool {
        self.line.split_whitespace().any(|word| words.contains(&word))
    }

    /// Whether this is a relay that was told to delete messages, and the row is an expired one of its own tables.
    fn may_clean(&self, row: &Row) -> bool {
        let file_sets_retention = self.file.lines().any(|line| line.starts_with("retain ="));
        let asks_for_deletion =
            (file_sets_retention || self.has_any(&["--retain"])) && !self.has_any(&["forever"]);
        let is_own = match row.branch() {
            None => true,
            Some("audit") => self.has_routes && !self.has_any(&["--serve"]),
            Some(_) => self.has_routes,
        };
        self.line.starts_with("relay") && asks_for_deletion && is_own && row.label == "expired"
    }

    /// Returns the rows that a version deletes.
    fn run(&self, path: &str, aged: &mut AgedDatabase) -> BTreeSet<Row> {
        let before = aged.refill();
        let binary = Binary { path, fixture: &aged.db };
        binary.fixture.file("case.toml", &self.file);

        let mut arguments: Vec<_> = self.line.split_whitespace().chain(["--config", "case.toml"]).collect();
        // Lock names are server-wide, so each MySQL test has its own.
        if aged.db.is_mysql() && self.has_any(&["cleanup", "partitions"]) {
            arguments.extend(["--lock-name", &binary.fixture.mysql().name]);
        }
        if self.has_any(&["--http"]) {
            run_until_cleaned(&binary, &arguments);
        } else {
            binary.ok(&arguments);
        }

        &before - &aged.rows()
    }
}

/// Stops a relay after it has had the time to clean each table several times.
fn run_until_cleaned(binary: &Binary<'_>, arguments: &[&str]) {
    let relay = HttpRelay::new(binary.start(arguments, Stdio::null()));
    relay.until_metric_matches("at least 25", "posthaste_upkeep_runs_total{turn=\"ours\"}", |runs| {
        runs >= 25.0
    });
    // With `--serve`, the copies of the two forwarded rows stay in the other branch.
    let unserved = if arguments.contains(&"--serve") { 2 } else { 0 };
    binary.fixture.wait_for_status("drained", |status| status["ready"] == unserved);
    stop(relay.process);
}

/// The line with an empty configuration file, and with each release's sample.
fn with_each_file(line: &str, has_routes: bool) -> Vec<Case> {
    let samples = RELEASES.iter().map(|release| {
        let sample = recorded(release, "posthaste.toml");
        (format!("the sample of {release}"), sample)
    });
    let routes = if has_routes { ROUTES } else { "" };
    let case = |(file_name, text)| Case {
        line: line.to_owned(),
        file_name,
        file: format!("{text}\n{routes}"),
        has_routes,
    };
    [("no settings".to_owned(), String::new())].into_iter().chain(samples).map(case).collect()
}

/// Runs each case with every version. `run` returns the rows that the binary at a path deletes.
fn compare(cases: &[Case], mut run: impl FnMut(&Case, &str) -> BTreeSet<Row>) {
    let mut problems = Vec::new();
    let mut has_deleted = false;
    for case in cases {
        let deleted = run(case, CURRENT);
        has_deleted |= !deleted.is_empty();

        for release in RELEASES.iter() {
            for row in deleted.difference(&run(case, &released_binary(release))) {
                let difference = format!("`{}` with {}: {release} keeps {row:?}", case.line, case.file_name);
                let accepts = |it: &&Accepted| it.kept_by.contains(release) && (it.applies)(case, row);
                match ACCEPTED.iter().find(accepts) {
                    Some(accepted) => println!("{difference}. {}", accepted.reason),
                    None => problems.push(difference),
                }
            }
        }
    }

    assert!(has_deleted, "no case deleted anything");
    assert!(problems.is_empty(), "this version deletes more than a release:\n{}", problems.join("\n"));
}

fn compare_relays(engine: Engine, shape: Shape, destinations: &str) {
    let has_routes = !destinations.contains("--to");
    let mut cases = Vec::new();
    for mode in ["--drain", "--once", "--for 1200ms", "--upkeep-every 30ms --http 127.0.0.1:0"] {
        let line = format!("relay {destinations} {mode}");
        cases.extend(with_each_file(&line, has_routes));
        for retain in ["7d", "forever", "delete"] {
            cases.push(with_each_file(&format!("{line} --retain {retain}"), has_routes).swap_remove(0));
        }
    }

    let mut aged = AgedDatabase::new(engine, shape);
    compare(&cases, |case, path| case.run(path, &mut aged));
}

fn compare_commands(engine: Engine, shape: Shape) {
    let lines = [
        "cleanup --once --retention 7d",
        "cleanup --once --retention 7d --include-dead",
        "purge --yes --older-than 7d",
        "purge --yes --older-than 7d --include-dead",
        "purge --yes --event-type recent",
        "discard --yes --all",
        "migrate",
    ];
    let cases: Vec<_> = lines.iter().flat_map(|line| with_each_file(line, shape != Shape::Plain)).collect();
    let mut aged = AgedDatabase::new(engine, shape);
    compare(&cases, |case, path| case.run(path, &mut aged));
}

/// These commands change the tables, so each run has a new database.
fn compare_schema_changes(engine: Engine) {
    let mut lines = vec!["adopt --from events --undo", "cleanup --once --retention 7d"];
    let mut shape = Shape::FannedOut;
    if engine != Engine::Sqlite {
        shape = Shape::Partitioned;
        lines.extend([
            "partitions --once --retention forever",
            "partitions --once --retention 7d",
            "partitions --once --retention 7d --include-dead",
        ]);
    }
    let cases: Vec<_> = lines.iter().map(|line| with_each_file(line, true).swap_remove(0)).collect();
    compare(&cases, |case, path| case.run(path, &mut AgedDatabase::new(engine, shape)));
}

/// `POSTHASTE_TEST_RELEASE` can select a release without branches.
fn if_a_release_has_branches(test: impl FnOnce()) {
    if !RELEASES.is_empty() {
        test();
    }
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binaries"]
fn a_plain_relay(engine: Engine) {
    if_a_release_has_branches(|| compare_relays(engine, Shape::Plain, "--to null"));
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binaries"]
fn a_relay_with_routes(engine: Engine) {
    if_a_release_has_branches(|| compare_relays(engine, Shape::FannedOut, ""));
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binaries"]
fn a_relay_for_one_branch(engine: Engine) {
    if_a_release_has_branches(|| compare_relays(engine, Shape::FannedOut, "--serve billing"));
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binaries"]
fn a_relay_after_a_rollback(engine: Engine) {
    if_a_release_has_branches(|| compare_relays(engine, Shape::FannedOut, "--to stdout"));
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binaries"]
fn commands_on_a_plain_outbox(engine: Engine) {
    if_a_release_has_branches(|| compare_commands(engine, Shape::Plain));
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binaries"]
fn commands_on_branches(engine: Engine) {
    if_a_release_has_branches(|| compare_commands(engine, Shape::FannedOut));
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binaries"]
fn schema_changes(engine: Engine) {
    if_a_release_has_branches(|| compare_schema_changes(engine));
}
