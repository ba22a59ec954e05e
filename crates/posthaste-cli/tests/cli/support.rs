//! Helpers that create a database, run the binary on it, and wait for conditions.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write as _};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdout, Command, Output, Stdio};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use posthaste::{PublishError, Relay, Store, publish_fn};
use posthaste_mysql::{MySqlOptions, MySqlStore};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::mysql_server::{Kind, TestDatabase};
use crate::server::Schema;

/// Keeps `status` and `doctor` from reading the outboxes of other tests.
pub(crate) const SHARED_DATABASE: &str = "POSTHASTE_TEST_SHARED_DATABASE";

thread_local! {
    static FANS_OUT: Cell<bool> = const { Cell::new(false) };
}

/// Runs a test in which [`Fixture::drain`] uses a route with two destinations.
pub(crate) fn through_branches(test: impl FnOnce()) {
    FANS_OUT.set(true);
    test();
    FANS_OUT.set(false);
}

/// A temporary directory and a database: an SQLite file in it, a PostgreSQL schema or a MySQL database.
pub(crate) struct Fixture {
    directory: TempDir,
    schema: Option<Schema>,
    mysql: Option<TestDatabase>,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub(crate) struct RunResult {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Fixture {
    /// A directory without a database.
    pub(crate) fn bare() -> Self {
        Self { directory: tempfile::tempdir().unwrap(), schema: None, mysql: None }
    }

    /// A schema on PostgreSQL without tables.
    pub(crate) fn bare_on_postgres() -> Option<Self> {
        Some(Self::bare_in(Schema::new()?))
    }

    pub(crate) fn bare_in(schema: Schema) -> Self {
        Self { schema: Some(schema), ..Self::bare() }
    }

    /// A migrated schema on PostgreSQL.
    pub(crate) fn on_postgres() -> Option<Self> {
        let fixture = Self::bare_on_postgres()?;
        fixture.ok(&["migrate"]);
        Some(fixture)
    }

    /// A database on MySQL or MariaDB without tables.
    pub(crate) fn bare_on_mysql(kind: Kind) -> Self {
        Self { mysql: Some(TestDatabase::new(kind)), ..Self::bare() }
    }

    /// A migrated database on MySQL or MariaDB, with binary payloads.
    pub(crate) fn on_mysql(kind: Kind) -> Self {
        let fixture = Self::bare_on_mysql(kind);
        fixture.ok(&["migrate", "--payload", "binary"]);
        fixture
    }

    pub(crate) fn mysql(&self) -> &TestDatabase {
        self.mysql.as_ref().unwrap()
    }

    pub(crate) fn schema(&self) -> &Schema {
        self.schema.as_ref().unwrap()
    }

    /// A migrated SQLite database.
    pub(crate) fn new() -> Self {
        let fixture = Self::bare();
        fixture.ok(&["migrate"]);
        fixture
    }

    /// A path in the directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn database(&self) -> PathBuf {
        self.path("outbox.db")
    }

    pub(crate) fn url(&self) -> String {
        match (&self.schema, &self.mysql) {
            (Some(schema), _) => schema.url(),
            (None, Some(database)) => database.url(),
            (None, None) => format!("sqlite:{}", self.database().display()),
        }
    }

    /// Writes a file, and returns its path.
    pub(crate) fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.path(name);
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// The binary's command, with this fixture's database.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = bare_command(arguments);
        command.env("POSTHASTE_DATABASE_URL", self.url()).current_dir(self.directory.path());
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> RunResult {
        self.run_with_input(arguments, "")
    }

    pub(crate) fn run_with_input(&self, arguments: &[&str], input: impl AsRef<[u8]>) -> RunResult {
        run(self.command(arguments), input.as_ref())
    }

    /// Runs a command that must succeed, and returns its stdout.
    pub(crate) fn ok(&self, arguments: &[&str]) -> String {
        self.run(arguments).succeeded()
    }

    /// Enqueues ndjson lines.
    pub(crate) fn enqueue(&self, lines: &str) {
        self.run_with_input(&["enqueue", "--ndjson", "-"], lines).succeeded();
    }

    /// Enqueues one message, and returns its id.
    pub(crate) fn enqueue_one(&self, arguments: &[&str]) -> String {
        self.ok(&[&["enqueue"], arguments].concat()).trim_end().to_owned()
    }

    /// Publishes all ready messages and returns them, in order per key.
    pub(crate) fn drain(&self) -> Vec<Value> {
        self.drain_at(&self.url())
    }

    /// Like `drain`, with another URL. Within [`through_branches`], it returns the messages of the second destination, and
    /// checks that the first got as many.
    pub(crate) fn drain_at(&self, url: &str) -> Vec<Value> {
        if !FANS_OUT.get() {
            return json_lines(&self.ok(&["relay", "--drain", "--quiet", "--database-url", url]));
        }
        self.ok(&["migrate", "--add-branch=a,b", "--database-url", url]);
        let route = ["--route=*=a,b", "--set=destinations.a.to=null", "--set=destinations.b.to=stdout"];
        let result = self.run(&[&["relay", "--drain", "--database-url", url][..], &route].concat());
        let lines = json_lines(&result.stdout);
        let summary = format!("published {} messages", 2 * lines.len());
        assert!(result.code == 0 && result.stderr.contains(&summary), "{}", result.stderr);
        // The relay retries a move that the database refuses, and may then succeed.
        let mut errors = result.stderr.lines().filter(|line| line.contains("moving messages"));
        assert!(errors.all(|line| line.contains("did not answer in time")), "{}", result.stderr);
        lines
    }

    /// Like `drain`, sorted by event type, because messages without a key have no order.
    pub(crate) fn drain_by_event_type(&self) -> Vec<Value> {
        let mut lines = self.drain();
        lines.sort_by(|a, b| a["event_type"].as_str().cmp(&b["event_type"].as_str()));
        lines
    }

    pub(crate) fn status(&self) -> Value {
        serde_json::from_str(&self.ok(&["status", "--json"])).unwrap()
    }

    pub(crate) fn show(&self, id: &str) -> Value {
        serde_json::from_str(&self.ok(&["show", id, "--json"])).unwrap()
    }

    pub(crate) fn list(&self, arguments: &[&str]) -> Vec<Value> {
        json_lines(&self.ok(&[&["list", "--json"], arguments].concat()))
    }

    /// Starts a long-running command.
    pub(crate) fn start(&self, arguments: &[&str]) -> Running {
        self.start_into(arguments, Stdio::piped())
    }

    /// Like `start`, with stdout redirected, because an unread pipe would block the command.
    pub(crate) fn start_into(&self, arguments: &[&str], stdout: impl Into<Stdio>) -> Running {
        let mut command = self.command(arguments);
        command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped());
        Running::new(command.spawn().unwrap())
    }

    /// Dead-letters every ready message whose event type starts with `bad`, and publishes the others.
    pub(crate) fn dead_letter_bad_messages(&self) {
        let store: Arc<dyn Store> = match (&self.schema, &self.mysql) {
            (Some(schema), _) => Arc::new(PostgresStore::new(PostgresOptions::new(schema.url())).unwrap()),
            (None, Some(database)) => Arc::new(MySqlStore::new(MySqlOptions::new(database.url())).unwrap()),
            (None, None) => Arc::new(SqliteStore::open(self.database(), SqliteOptions::default()).unwrap()),
        };
        let publisher = publish_fn(async |record: Arc<posthaste::Record>| {
            if record.event_type.starts_with("bad") {
                Err(PublishError::rejected("refused by the test"))
            } else {
                Ok(())
            }
        });
        let relay = Relay::builder(store).publisher(publisher).build().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(relay.drain()).unwrap();
    }

    /// Polls `status` until it satisfies a predicate.
    pub(crate) fn wait_for_status(&self, what: &str, accept: impl Fn(&Value) -> bool) {
        until_matches(what, || self.status(), accept);
    }
}

/// Polls until a value is accepted, and returns it. Panics with the last value after two minutes, which is ten times
/// what any wait takes on an idle machine.
pub(crate) fn until_matches<T: Debug>(
    what: &str,
    mut poll: impl FnMut() -> T,
    mut accept: impl FnMut(&T) -> bool,
) -> T {
    let wait_started = Instant::now();
    loop {
        let poll_started = Instant::now();
        let value = poll();
        if accept(&value) {
            return value;
        }
        let waited = wait_started.elapsed();
        assert!(waited < Duration::from_mins(2), "timed out waiting for {what:?}; last value: {value:?}");

        // A poll that starts the binary is expensive, so it backs off as the wait grows. A cheap poll stays frequent.
        let pause = (waited / 3).min(poll_started.elapsed() * 6);
        thread::park_timeout(pause.clamp(Duration::from_millis(10), Duration::from_millis(400)));
    }
}

/// Polls until a value exists, and returns it.
pub(crate) fn until_some<T: Debug>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    until_matches(what, poll, Option::is_some).unwrap()
}

/// Polls until a condition holds.
pub(crate) fn until(what: &str, condition: impl FnMut() -> bool) {
    until_matches(what, condition, |holds| *holds);
}

/// Runs a command against `url`.
pub(crate) fn run_at(url: &str, arguments: &[&str]) -> RunResult {
    let mut command = bare_command(arguments);
    command.env("POSTHASTE_DATABASE_URL", url);
    run(command, b"")
}

/// The binary's command, without a database.
pub(crate) fn bare_command(arguments: &[&str]) -> Command {
    isolated_command(env!("CARGO_BIN_EXE_posthaste"), arguments)
}

/// A command that inherits none of the caller's settings.
pub(crate) fn isolated_command(program: impl AsRef<std::ffi::OsStr>, arguments: &[&str]) -> Command {
    let kept = std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "TMPDIR");
    let mut command = Command::new(program);
    command.args(arguments).env_clear().envs(kept).env(SHARED_DATABASE, "1");
    command
}

pub(crate) fn run(mut command: Command, input: &[u8]) -> RunResult {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let _watchdog = Watchdog::new(&child);
    let mut stdin = child.stdin.take().unwrap();
    let output = thread::scope(|scope| {
        // A command that does not read its input may exit before the input is written.
        scope.spawn(move || drop(stdin.write_all(input)));
        child.wait_with_output().unwrap()
    });
    RunResult::new(output)
}

impl RunResult {
    pub(crate) fn new(output: Output) -> Self {
        Self {
            code: output.status.code().expect("ended by a signal"),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    pub(crate) fn succeeded(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.stdout
    }

    /// Asserts that the command failed with `code` and an `error: …` line, and that stderr contains `parts`.
    pub(crate) fn failed_with(&self, code: i32, parts: &[&str]) -> &Self {
        assert_eq!(self.code, code, "{self:?}");
        assert!(self.stderr.starts_with("error: ") || self.stderr.contains("\nerror: "), "{self:?}");
        assert!(!self.stderr.contains("panicked"), "{self:?}");
        for part in parts {
            assert!(self.stderr.contains(part), "no {part:?} in {self:?}");
        }
        self
    }
}

/// A running command, killed when dropped.
pub(crate) struct Running {
    _watchdog: Watchdog,
    child: Child,
    stdout: Option<BufReader<ChildStdout>>,
    stderr: BufReader<ChildStderr>,
}

impl Running {
    /// Wraps a process whose stderr is a pipe.
    pub(crate) fn new(mut child: Child) -> Self {
        let stdout = child.stdout.take().map(BufReader::new);
        let stderr = BufReader::new(child.stderr.take().unwrap());
        Self { _watchdog: Watchdog::new(&child), child, stdout, stderr }
    }

    /// Waits for the next line on stdout.
    pub(crate) fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.as_mut().unwrap().read_line(&mut line).unwrap();
        assert!(line.ends_with('\n'), "stdout ended with {line:?}; stderr: {}", self.rest_of_stderr());
        line
    }

    /// Waits for a line on stderr that contains `text`, and returns it.
    pub(crate) fn wait_for_log(&mut self, text: &str) -> String {
        let mut seen = String::new();
        loop {
            let before = seen.len();
            let read = self.stderr.read_line(&mut seen).unwrap();
            assert_ne!(read, 0, "stderr ended without {text:?}: {seen}");
            if seen[before..].contains(text) {
                return seen[before..].to_owned();
            }
        }
    }

    fn rest_of_stderr(&mut self) -> String {
        let mut text = String::new();
        self.stderr.read_to_string(&mut text).unwrap();
        text
    }

    pub(crate) fn close_stdout(&mut self) {
        self.stdout = None;
    }

    pub(crate) fn close_stdin(&mut self) {
        self.child.stdin = None;
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal by name: `TERM`, `INT`, `KILL`.
    pub(crate) fn signal(&self, name: &str) {
        let process = self.id().to_string();
        let status = Command::new("kill").args(["-s", name, &process]).status().unwrap();
        assert!(status.success(), "kill -s {name} failed");
    }

    /// Waits for the process to exit. Returns its code (`None` after a signal), stdout and stderr.
    pub(crate) fn end(mut self) -> (Option<i32>, String, String) {
        let mut stdout = Vec::new();
        let mut stderr = String::new();
        let (out, err) = (self.stdout.take(), &mut self.stderr);
        thread::scope(|scope| {
            scope.spawn(|| out.map(|mut out| out.read_to_end(&mut stdout).unwrap()));
            err.read_to_string(&mut stderr).unwrap();
        });
        let status = self.child.wait().unwrap();
        (status.code(), String::from_utf8(stdout).unwrap(), stderr)
    }
}

/// Kills a process after three minutes, so that a test fails instead of hanging.
pub(crate) struct Watchdog(#[expect(dead_code, reason = "dropping it stops the watchdog")] mpsc::Sender<()>);

impl Watchdog {
    pub(crate) fn new(child: &Child) -> Self {
        let (sender, ended) = mpsc::channel();
        let process = child.id().to_string();
        thread::spawn(move || {
            if ended.recv_timeout(Duration::from_mins(3)) == Err(mpsc::RecvTimeoutError::Timeout) {
                let _ = Command::new("kill").args(["-s", "KILL", &process]).status();
            }
        });
        Self(sender)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Parses one JSON object per line. Ignores a last line that a kill truncated.
pub(crate) fn json_lines(text: &str) -> Vec<Value> {
    let complete = text.rfind('\n').map_or("", |end| &text[..end]);
    complete.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Lines for `count` messages over `keys` keys; each payload holds the message's number within its key.
pub(crate) fn numbered_lines(count: usize, keys: usize) -> String {
    (0..count).fold(String::new(), |mut lines, index| {
        let (key, number) = ((index % keys).to_string(), (index / keys).to_string());
        let line =
            json!({ "event_type": "e", "aggregate_type": "t", "aggregate_id": key, "payload": number });
        let _ = writeln!(lines, "{line}");
        lines
    })
}

/// Checks published lines of [`numbered_lines`]: every message at least once, in order per key after removing
/// duplicates. Returns the number of duplicates.
pub(crate) fn check_numbered(published: &[Value], count: usize) -> usize {
    let mut seen = BTreeSet::new();
    let mut next: BTreeMap<&str, u64> = BTreeMap::new();
    for line in published.iter().filter(|line| seen.insert(line["id"].as_str().unwrap())) {
        let number: u64 = line["payload"].as_str().unwrap().parse().unwrap();
        let next = next.entry(line["aggregate_id"].as_str().unwrap()).or_default();
        assert_eq!(number, *next, "out of order: {line}");
        *next += 1;
    }
    assert_eq!(seen.len(), count, "messages were lost");
    published.len() - seen.len()
}
