//! A dedicated server for one test, which may kill it, fill its disk or lock it.

use std::path::PathBuf;
use std::process::Command;

/// A PostgreSQL cluster. Dropping it stops the server and deletes its files.
pub struct Cluster {
    directory: PathBuf,
    port: u16,
}

/// A shutdown mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Halt {
    /// Ends all sessions and writes a checkpoint.
    Fast,
    /// Stops without a checkpoint, so the next start runs crash recovery.
    Immediate,
    /// Sends SIGKILL to the postmaster.
    Kill,
}

impl Cluster {
    /// Creates and starts a cluster with `name=value` settings. The role `postgres` needs no password.
    pub fn start(settings: &[&str]) -> Self {
        let cluster = Self::allocate();
        cluster.create("make", settings);
        cluster
    }

    /// Starts a standby of this cluster, with its own settings.
    pub fn standby(&self, settings: &[&str]) -> Self {
        let standby = Self::allocate();
        standby.create("follow", &[&[self.port.to_string().as_str()], settings].concat());
        standby
    }

    /// Reserves a port and picks a directory that does not exist yet.
    fn allocate() -> Self {
        let port = posthaste_testkit::reserve_port();
        let name = format!("posthaste-cluster-{}-{port}", std::process::id());
        Self { directory: std::env::temp_dir().join(name), port }
    }

    fn create(&self, how: &str, settings: &[&str]) {
        run(&[&[how, self.directory(), &self.port.to_string()], settings].concat());
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The URL for a user, given as `role` or `role:password`.
    pub fn url(&self, user: &str) -> String {
        format!("postgres://{user}@{}/postgres?sslmode=disable", self.address())
    }

    pub fn directory(&self) -> &str {
        self.directory.to_str().unwrap()
    }

    /// Stops the server and waits until it is down.
    pub fn halt(&self, how: Halt) {
        match how {
            Halt::Fast => run(&["halt", self.directory(), "fast"]),
            Halt::Immediate => run(&["halt", self.directory(), "immediate"]),
            Halt::Kill => self.kill(),
        }
    }

    /// Restarts the server after any kind of shutdown.
    pub fn again(&self) {
        run(&["again", self.directory()]);
    }

    /// Promotes a standby to primary.
    pub fn promote(&self) {
        run(&["promote", self.directory()]);
    }

    fn kill(&self) {
        let file = self.directory.join("data/postmaster.pid");
        let text = std::fs::read_to_string(file).unwrap();
        let process = text.lines().next().unwrap();
        assert!(Command::new("kill").args(["-s", "KILL", process]).status().unwrap().success());
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.directory.join("data/postmaster.pid").exists() {
            let _ = command(&["halt", self.directory(), "immediate"]).output();
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(crate::server_script("postgres"));
    command.args(arguments);
    command
}

fn run(arguments: &[&str]) {
    let output = command(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}
