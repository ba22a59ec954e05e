//! Compatibility with every release. The files in `released/COMMIT/` record a release and never change.

use std::process::{Command, Stdio};

use crate::support::{Fixture, Running, isolated_command, run};

/// One test for each database, which runs on an empty database for each release.
macro_rules! on_each_database {
    ($(#[$attribute:meta])* $test:ident) => {
        mod $test {
            use crate::compatibility::releases;
            use crate::mysql_server::Kind;
            use crate::support::Fixture;

            #[test]
            $(#[$attribute])*
            fn sqlite() {
                for release in releases() {
                    super::$test(&Fixture::bare(), "sqlite", &release);
                }
            }

            #[test]
            $(#[$attribute])*
            fn postgres() {
                for release in releases() {
                    super::$test(&Fixture::bare_on_postgres().unwrap(), "postgres", &release);
                }
            }

            #[test]
            $(#[$attribute])*
            fn mysql() {
                for release in releases() {
                    super::$test(&Fixture::bare_on_mysql(Kind::MySql), "mysql", &release);
                }
            }

            #[test]
            $(#[$attribute])*
            fn mariadb() {
                for release in releases() {
                    super::$test(&Fixture::bare_on_mysql(Kind::MariaDb), "mariadb", &release);
                }
            }
        }
    };
}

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

const RECORDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/compatibility/released");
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

/// The commits of all releases, or the one in `POSTHASTE_TEST_RELEASE`. Prints each, to identify it in failures.
fn releases() -> impl Iterator<Item = String> {
    let name = |entry: std::io::Result<std::fs::DirEntry>| entry.unwrap().file_name().into_string().unwrap();
    let releases = match std::env::var("POSTHASTE_TEST_RELEASE") {
        Ok(release) => vec![release],
        Err(_) => std::fs::read_dir(RECORDS).unwrap().map(name).collect(),
    };
    releases.into_iter().inspect(|release| println!("release {release}"))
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
