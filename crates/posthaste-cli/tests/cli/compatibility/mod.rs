//! Compatibility with the last release. The files in `released/` record that release and change only with the next one.

use std::process::{Command, Stdio};

use crate::support::{Bed, Running, isolated_command, run};

/// One test for each database, on an empty database.
macro_rules! on_each_database {
    ($(#[$attribute:meta])* $test:ident) => {
        mod $test {
            use crate::mysql_server::Kind;
            use crate::support::Bed;

            #[test]
            $(#[$attribute])*
            fn sqlite() {
                super::$test(&Bed::bare(), "sqlite");
            }

            #[test]
            $(#[$attribute])*
            fn postgres() {
                super::$test(&Bed::bare_on_postgres().unwrap(), "postgres");
            }

            #[test]
            $(#[$attribute])*
            fn mysql() {
                super::$test(&Bed::bare_on_mysql(Kind::MySql), "mysql");
            }

            #[test]
            $(#[$attribute])*
            fn mariadb() {
                super::$test(&Bed::bare_on_mysql(Kind::MariaDb), "mariadb");
            }
        }
    };
}

mod interface;
mod mixed;
mod upgrade;

const CURRENT: &str = env!("CARGO_BIN_EXE_posthaste");
const ADD_INDEX: [&str; 3] = ["migrate", "--add", "idempotency-key-index"];

fn recorded(name: &str) -> String {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/compatibility/released");
    std::fs::read_to_string(format!("{directory}/{name}")).unwrap()
}

/// One version of the binary, on a test's database.
struct Binary<'a> {
    path: &'a str,
    bed: &'a Bed,
}

impl Binary<'_> {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = isolated_command(self.path, arguments);
        command.env("POSTHASTE_DATABASE_URL", self.bed.url()).current_dir(self.bed.path(""));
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
        Running::of(command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped()).spawn().unwrap())
    }
}
