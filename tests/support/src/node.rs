//! A dedicated broker for one test, which may stop it, restart it or raise alarms.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use lapin::{Connection, ConnectionProperties};
use tokio::time::Instant;

use crate::server_script;

/// Erlang starts slowly on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// The secret that the nodes of a cluster share.
const COOKIE: &str = ".erlang.cookie";

pub struct Node {
    dir: PathBuf,
    port: u16,
    child: Option<Child>,
}

impl Node {
    /// Starts a node with this content in `rabbitmq.conf`.
    pub async fn start(config: &str) -> Self {
        let mut node = Self::create(config);
        node.run().await;
        node
    }

    /// Starts another node in the cluster of this one.
    pub async fn start_peer(&self) -> Self {
        let mut peer = Self::create("");
        std::fs::copy(self.dir.join(COOKIE), peer.dir.join(COOKIE)).unwrap();
        peer.run().await;

        peer.ctl(&["stop_app"]).await;
        peer.ctl(&["join_cluster", &format!("posthaste_{}@localhost", self.port)]).await;
        peer.ctl(&["start_app"]).await;
        peer
    }

    fn create(config: &str) -> Self {
        let port = posthaste_testkit::reserve_port();
        let dir = std::env::temp_dir().join(format!("posthaste_rabbitmq_{}_{port}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join("rabbitmq.conf"), config).unwrap();
        Self { dir, port, child: None }
    }

    pub fn url(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}", self.port)
    }

    /// Starts the broker, and waits until it accepts a connection.
    pub async fn run(&mut self) {
        let log = std::fs::File::create(self.dir.join("out")).unwrap();
        let child = Command::new(server_script("rabbitmq"))
            .args(["run", self.dir.to_str().unwrap(), &self.port.to_string()])
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
        let (deadline, url) = (Instant::now() + START_TIMEOUT, self.url());
        loop {
            let attempt = Connection::connect(&url, ConnectionProperties::default());
            if matches!(tokio::time::timeout(Duration::from_secs(5), attempt).await, Ok(Ok(_))) {
                return;
            }
            let out = std::fs::read_to_string(self.dir.join("out")).unwrap_or_default();
            assert!(Instant::now() < deadline, "the node does not start: {out}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Sends a signal, such as `STOP`, if the broker is running.
    pub fn signal(&self, name: &str) {
        let pid = std::fs::read_to_string(self.dir.join("pid")).unwrap_or_default();
        let _ = Command::new("kill").args(["-s", name, pid.trim()]).stderr(Stdio::null()).status();
    }

    /// Kills the broker with SIGKILL. Data that it wrote to disk survives a restart.
    pub fn kill(&mut self) {
        self.signal("KILL");
        if let Some(mut child) = self.child.take() {
            let _ = child.wait();
        }
    }

    /// Stops the broker gracefully.
    pub async fn stop(&mut self) {
        self.ctl(&["stop"]).await;
        if let Some(mut child) = self.child.take() {
            tokio::task::spawn_blocking(move || child.wait()).await.unwrap().unwrap();
        }
    }

    /// Runs `rabbitmqctl`, and returns its output.
    pub async fn ctl(&self, args: &[&str]) -> String {
        let mut command = tokio::process::Command::new(server_script("rabbitmq"));
        command.args(["ctl", self.dir.to_str().unwrap(), &self.port.to_string()]).args(args);
        let output = command.output().await.unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.child.is_some() {
            self.kill();
        }
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
