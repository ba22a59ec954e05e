//! A series of benchmarks. Each runs in its own process, so that its peak memory is its own.

mod chart;
mod csv;
mod markdown;
mod plan;
mod results;

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use posthaste_connect::Secret;
use tokio::process::Command;
use tokio::time::Instant;

pub use self::plan::Plan;
use self::results::{Entry, Header, Results, write_file};
use crate::gauge::machine;
use crate::{Database, Error, Report, Reporter};

/// The benchmarks of a [`Plan`], and the directory for their results.
#[derive(Debug, Clone, clap::Args)]
#[non_exhaustive]
pub struct Suite {
    /// Which set of benchmarks to run
    #[arg(long, value_enum, value_name = "PLAN", default_value = "mini")]
    pub plan: Plan,

    /// Where results.jsonl, results.csv, report.md and its charts are written
    #[arg(long, value_name = "DIRECTORY", default_value = "posthaste-bench")]
    pub out: PathBuf,

    /// Continue an interrupted suite, and retry failed benchmarks
    #[arg(long)]
    pub resume: bool,

    /// The `--database-password-command` of each benchmark.
    #[arg(skip)]
    pub password_command: Option<Secret>,
}

impl Suite {
    /// Runs the remaining benchmarks with `program`, a `posthaste` binary. Writes the report and returns its path.
    ///
    /// # Errors
    /// If `out` holds results that cannot be resumed, a file cannot be written, or `stop` completes. If a benchmark fails, the
    /// others still run and the report is written before the error is returned.
    pub async fn run(
        &self,
        program: &Path,
        database: &Database,
        reporter: &dyn Reporter,
        stop: impl Future<Output = ()>,
    ) -> Result<PathBuf, Error> {
        tokio::pin!(stop);
        let is_sqlite = matches!(database, Database::Sqlite(_));
        let header = Header {
            plan: self.plan,
            database: posthaste_connect::redact(&database.url()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            machine: machine(),
        };
        let mut results = if self.resume { Results::resume } else { Results::create }(&self.out, &header)?;
        let mut points = plan::points(self.plan, is_sqlite);
        let total = points.len();
        points.retain(|point| results.entries.iter().all(|entry| entry.point.id != point.id));
        let (started, remaining) = (Instant::now(), points.len());
        for (done, point) in points.into_iter().enumerate() {
            let estimate = estimate(started.elapsed(), done, remaining - done);
            reporter.status(&format!("{} of {total}: {}{estimate}", total - remaining + done + 1, point.id));
            // After a suite was killed, its last benchmark may not have removed its file yet.
            let suffix = if is_sqlite { format!(".{}-{done}", std::process::id()) } else { String::new() };
            let result = run_process(
                program,
                &(database.url() + &suffix),
                self.password_command.as_ref(),
                &point.arguments,
                &mut stop,
            )
            .await?;
            if let Err(error) = &result {
                reporter.status(&format!("failed: {error}"));
            }
            results.add(Entry { point, error: result.as_ref().err().cloned(), report: result.ok() })?;
        }
        write_file(&self.out.join("results.csv"), &csv::render(&results.entries))?;
        let report = self.out.join("report.md");
        write_file(&report, &markdown::render(&self.out, &header, &results.entries)?)?;
        match results.entries.iter().filter(|entry| entry.error.is_some()).count() {
            0 => Ok(report),
            failed => Err(Error::Failed(
                format!("{failed} of {total} benchmarks failed; see {}", report.display()),
                Some("retry them with --resume"),
            )),
        }
    }
}

fn estimate(elapsed: Duration, done: usize, remaining: usize) -> String {
    let seconds = (elapsed.as_secs() * remaining as u64).checked_div(done as u64);
    let time = seconds.map(|seconds| humantime::format_duration(Duration::from_secs(seconds)));
    time.map_or_default(|time| format!(" (about {time} left)"))
}

/// Runs one benchmark, and returns its report or error message. The outer error ends the suite.
async fn run_process(
    program: &Path,
    url: &str,
    password_command: Option<&Secret>,
    arguments: &[String],
    stop: impl Future<Output = ()>,
) -> Result<Result<Report, String>, Error> {
    let failed = |error| Error::failed(format!("cannot run a benchmark: {error}"));
    let mut child = Command::new(program)
        .arg("bench")
        .args(arguments)
        .args(["--json", "--quiet", "--with-parent"])
        .env("POSTHASTE_DATABASE_URL", url)
        .env_remove("POSTHASTE_DATABASE_URL_FILE")
        .envs(password_command.map(|command| ("POSTHASTE_DATABASE_PASSWORD_COMMAND", command.expose())))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    // The benchmark cleans up and exits when its stdin is closed, which also happens if this process is killed.
    let stdin = child.stdin.take();
    let output = child.wait_with_output();
    tokio::pin!(output);
    let Output { status, stdout, stderr } = tokio::select! {
        output = &mut output => output.map_err(failed)?,
        () = stop => {
            drop(stdin);
            let _ = output.await;
            return Err(Error::Failed("interrupted".to_owned(), Some("continue with --resume")));
        }
    };
    if status.success() {
        return Ok(serde_json::from_slice(&stdout).map_err(|error| format!("invalid report: {error}")));
    }
    let stderr = String::from_utf8_lossy(&stderr);
    let error = stderr.lines().find_map(|line| line.strip_prefix("error: ")).unwrap_or(stderr.trim());
    Ok(Err(if error.is_empty() { status.to_string() } else { error.to_owned() }))
}
