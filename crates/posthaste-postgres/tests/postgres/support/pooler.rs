//! A dedicated pooler in transaction mode for one test, which may kill it.

use std::path::PathBuf;
use std::process::Command;

/// A `PgBouncer` process. Dropping it stops the process and deletes its files.
pub struct Pooler {
    directory: PathBuf,
    port: u16,
}

impl Pooler {
    /// Starts a pooler for the server at this URL, with `name=value` settings.
    pub fn start(server: &str, settings: &[&str]) -> Self {
        let port = posthaste_testkit::reserve_port();
        let name = format!("posthaste-pooler-{}-{port}", std::process::id());
        let pooler = Self { directory: std::env::temp_dir().join(name), port };
        pooler.run("make", &[&[port.to_string().as_str(), server], settings].concat());
        pooler
    }

    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres?sslmode=disable", self.port)
    }

    /// Kills the pooler, which breaks its clients' connections.
    pub fn halt(&self) {
        self.run("halt", &[]);
    }

    /// Restarts the pooler.
    pub fn again(&self) {
        self.run("again", &[]);
    }

    fn run(&self, action: &str, arguments: &[&str]) {
        let output = self.command(action).args(arguments).output().unwrap();
        assert!(output.status.success(), "{action}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn command(&self, action: &str) -> Command {
        let mut command = Command::new(posthaste_test_support::server_script("pgbouncer"));
        command.arg(action).arg(&self.directory);
        command
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.command("halt").output();
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
