//! `posthaste relay`: publish messages until stopped.

mod args;
mod destination;
mod monitor;
mod start;

use std::time::Duration;

use futures_util::FutureExt;
use posthaste::{DestinationReport, Error, Relay, RelayHandle, Summary};
use tokio::time::Instant;

use self::args::ExitArgs;
pub(crate) use self::args::{Args, RelayArgs};
pub(crate) use self::destination::Plan;
use self::monitor::Monitor;
use super::CommandFuture;
use crate::config::Configuration;
use crate::confirm::{ask, is_interactive};
use crate::database::Target;
use crate::durations::human;
use crate::escape::printable;
use crate::failure::Failure;
use crate::logging::LogArgs;
use crate::output::messages;
use crate::shutdown::StopRequests;

pub(crate) fn run<'a>(target: &'a Target, args: Args, config: &'a Configuration) -> CommandFuture<'a> {
    Box::pin(async move {
        let Args { until, settings } = args;
        settings.logs.start();
        let result = publish(target, &until, &settings, config).await;
        result.map_err(|failure| settings.logs.log_failure(failure))
    })
}

async fn publish(
    target: &Target,
    until: &ExitArgs,
    settings: &RelayArgs,
    config: &Configuration,
) -> Result<(), Failure> {
    let logs = &settings.logs;
    let plan = Plan::new(settings, config)?;
    // Before signals are handled, so that Ctrl-C ends the prompt.
    if !config.has_destination() {
        confirm_stdout()?;
    }
    let mut requests = StopRequests::listen()?;
    let monitor = Monitor::start(&settings.http, settings.limits.idle_poll, &plan.names()).await?;
    let wait_for_database = until.runs_until_stopped() && !settings.limits.fail_fast;
    let target = target.with(settings.database_settings());
    let Some(database) = start::open(&target, wait_for_database, &monitor, &mut requests).await? else {
        logs.status("stopped before the database could be reached");
        return Ok(());
    };
    let builder = monitor.observe(settings.configure(Relay::builder(database.store.clone())));
    let (builder, served) = plan.start(builder, settings)?;
    if settings.limits.fail_fast {
        served.check().await?;
    }
    #[cfg(feature = "failpoints")]
    let builder = with_test_maintenance_interval(builder);
    let relay = builder.build()?;
    monitor.running(&relay.handle(), database, served.fault_checks());
    let mut shutdown = Shutdown { handle: relay.handle(), logs, before: None };
    let started = Instant::now();
    let running = run_relay(relay, until);
    tokio::pin!(running);
    let mut ended = false;
    let summary = loop {
        tokio::select! {
            summary = &mut running => break summary?,
            _ = served.terminated(), if !ended => {
                ended = true;
                shutdown.handle.stop();
            }
            () = requests.next() => {
                monitor.stopping();
                shutdown.requested();
            }
        }
    };
    served.close().await;
    logs.status(&summary_line(&summary, started.elapsed()));
    if until.once || until.drain {
        let report = shutdown.handle.snapshot().report;
        report.destinations.iter().filter_map(failure_line).for_each(|line| logs.status(&line));
    }
    match served.terminated().now_or_never() {
        Some(reason) => Err(Failure::failed(reason)
            .hint("unwritten messages are still in the table, and no attempt was counted")),
        None => shutdown.check(&summary),
    }
}

/// Guards against consuming an outbox by accident: asks on an interactive terminal, and logs a warning anywhere else.
fn confirm_stdout() -> Result<(), Failure> {
    let warning = "no destination is set: messages will be written to stdout and marked as published";
    let hint = "set a destination with --to, or confirm this one with --to stdout";
    if !is_interactive() {
        tracing::warn!("{warning}; {hint}");
    } else if !ask(&format!("warning: {warning}\nContinue?")) {
        return Err(Failure::failed("cancelled; no message was published").hint(hint));
    }
    Ok(())
}

/// Two-stage shutdown: the first signal drains in-flight messages, and the second abandons them.
struct Shutdown<'a> {
    handle: RelayHandle,
    logs: &'a LogArgs,
    /// The counters at the first signal.
    before: Option<Summary>,
}

impl Shutdown<'_> {
    fn requested(&mut self) {
        let text = if self.before.is_none() {
            self.before = Some(self.handle.summary());
            self.handle.stop();
            "stopping: finishing in-flight messages (signal again to abandon them)"
        } else {
            self.handle.abandon();
            "abandoning in-flight messages"
        };
        self.logs.status(text);
    }

    /// Fails if the shutdown abandoned messages or left outcomes unrecorded.
    fn check(&self, summary: &Summary) -> Result<(), Failure> {
        let abandoned = self.before.map_or(0, |before| summary.abandoned - before.abandoned);
        let cause = self.handle.snapshot().store_error.map(|error| format!(": {error}")).unwrap_or_default();
        let mut problems = Vec::new();
        if abandoned > 0 {
            problems.push(format!("abandoned {} while being published", messages(abandoned)));
        }
        if summary.unsettled > 0 {
            problems
                .push(format!("the outcome of {} could not be recorded{cause}", messages(summary.unsettled)));
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(Failure::failed(problems.join("; "))
            .hint("the next relay publishes them, which may cause duplicates"))
    }
}

/// Lets crash tests shorten the maintenance interval.
#[cfg(feature = "failpoints")]
fn with_test_maintenance_interval(builder: posthaste::RelayBuilder) -> posthaste::RelayBuilder {
    let interval = std::env::var("POSTHASTE_TEST_UPKEEP_EVERY")
        .ok()
        .and_then(|text| crate::durations::parse(&text).ok());
    interval.into_iter().fold(builder, posthaste::RelayBuilder::upkeep_every)
}

async fn run_relay(relay: Relay, until: &ExitArgs) -> Result<Summary, Error> {
    if until.once {
        relay.run_once().await
    } else if until.drain {
        relay.drain().await
    } else if let Some(time) = until.for_time {
        relay.run_until(tokio::time::sleep(time).boxed()).await
    } else {
        relay.run_until(std::future::pending().boxed()).await
    }
}

/// Describes why messages remain for a destination that was failing when the relay exited.
fn failure_line(destination: &DestinationReport) -> Option<String> {
    let (name, first_target) = (&destination.name, destination.targets.first());
    let (label, outage) = match &destination.outage {
        Some(outage) => (format!("destination {name}"), outage),
        None => (format!("target {} of destination {name}", first_target?.name), &first_target?.outage),
    };
    Some(printable(&format!("messages remain pending, because {label} is failing: {}", outage.reason)))
}

fn summary_line(summary: &Summary, elapsed: Duration) -> String {
    let others = [
        (summary.retried, "retried"),
        (summary.dead, "dead"),
        (summary.stale, "published but not settled because another relay took over"),
        (summary.abandoned, "abandoned"),
        (summary.unsettled, "not settled"),
    ];
    let counts =
        others.iter().filter(|(count, _)| *count > 0).map(|(count, label)| format!("{count} {label}"));
    let parts: Vec<_> =
        std::iter::once(format!("published {}", messages(summary.published))).chain(counts).collect();
    format!("{} in {}", parts.join(", "), human(elapsed))
}
