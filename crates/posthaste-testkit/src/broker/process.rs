//! A server process that belongs to one test.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::shared::Shared;
use crate::wait::eventually;

/// A server with a temporary working directory. Dropping it kills the server and deletes the directory.
#[derive(Debug)]
pub struct ServerProcess {
    command: Vec<String>,
    ready_message: &'static str,
    directory: PathBuf,
    child: Shared<Option<Child>>,
}

impl ServerProcess {
    /// Prepares to run `command`, which is split at whitespace. The server is ready once it prints `ready_message`.
    ///
    /// # Panics
    /// If the directory cannot be created.
    pub fn new(command: &str, ready_message: &'static str) -> Self {
        let directory = std::env::temp_dir().join(format!("posthaste-{}", uuid::Uuid::new_v4()));
        fs::create_dir(&directory).expect("a temporary directory");
        let command = command.split_whitespace().map(str::to_owned).collect();
        Self { command, ready_message, directory, child: Shared::default() }
    }

    /// The working directory, which survives restarts.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Starts or restarts the server, and waits until it is ready.
    ///
    /// # Panics
    /// If it is not installed, exits, or is not ready within two minutes.
    pub async fn start(&self) {
        self.kill();
        let (program, log) = (&self.command[0], self.directory.join("log"));
        let output = File::create(&log).expect("a log file");
        let child = Command::new(program)
            .args(&self.command[1..])
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("a file descriptor"))
            .stderr(output)
            .spawn();
        *self.child.lock() = Some(child.unwrap_or_else(|error| panic!("cannot run {program}: {error}")));
        eventually(|| async {
            let is_running =
                self.child.lock().as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)));
            let text = fs::read_to_string(&log).unwrap_or_default();
            assert!(is_running, "{program} exited:\n{text}");
            if text.contains(self.ready_message) { Ok(()) } else { Err(text) }
        })
        .await;
    }

    /// Kills the server with `SIGKILL`.
    pub fn kill(&self) {
        if let Some(mut child) = self.child.lock().take() {
            // An error means that it has exited already.
            let _ = child.kill().and_then(|()| child.wait());
        }
    }

    /// Suspends the server with `SIGSTOP`, and waits until all its threads have stopped. Needs Linux.
    ///
    /// # Panics
    /// If it is not running.
    pub async fn freeze(&self) {
        let threads = format!("/proc/{}/task", self.signal("STOP"));
        eventually(|| async {
            let threads = fs::read_dir(&threads).expect("the server's threads").flatten();
            let mut states = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
            states.find(|state| !state.contains(") T ")).map_or(Ok(()), Err)
        })
        .await;
    }

    /// Resumes a frozen server.
    pub fn resume(&self) {
        self.signal("CONT");
    }

    /// Returns the process id.
    fn signal(&self, name: &str) -> String {
        let id = self.child.lock().as_ref().expect("a running server").id().to_string();
        assert!(Command::new("kill").args(["-s", name, &id]).status().is_ok_and(|status| status.success()));
        id
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        self.kill();
        let _ = fs::remove_dir_all(&self.directory);
    }
}
