//! `posthaste relay`: publish messages until stopped.

mod args;
mod destination;
mod many;
mod monitor;
mod start;
mod stop;

use futures_util::FutureExt;
use posthaste::{Error, Relay, Summary};
use tokio::time::Instant;

use self::args::ExitArgs;
pub(crate) use self::args::{Args, RelayArgs};
pub(crate) use self::destination::Plan;
use self::monitor::Monitor;
use self::stop::{Shutdown, Stop, summary_line};
use super::CommandFuture;
use crate::config::Configuration;
use crate::confirm::{ask, is_interactive};
use crate::database::Target;
use crate::failure::Failure;
use crate::health::Scope;
use crate::outboxes::Outboxes;
use crate::shutdown::StopRequests;
use crate::traces::Traces;

pub(crate) fn run<'a>(target: &'a Target, args: Args, config: &'a Configuration) -> CommandFuture<'a> {
    Box::pin(with_plan(args, config, async |plan, until, settings| {
        let outbox = config.outbox.as_ref().unwrap_or(&target.table);
        publish(target, outbox, plan, until, settings).await
    }))
}

/// Publishes the messages of several outboxes.
pub(crate) fn run_many(outboxes: Outboxes, args: Args, config: &Configuration) -> CommandFuture<'_> {
    Box::pin(with_plan(args, config, async move |plan, until, settings| {
        many::publish(outboxes.with(settings.database_settings()), plan, until, settings).await
    }))
}

async fn with_plan(
    Args { until, settings }: Args,
    config: &Configuration,
    publish: impl AsyncFnOnce(&Plan, &ExitArgs, &RelayArgs) -> Result<(), Failure>,
) -> Result<(), Failure> {
    settings.logs.start();
    let result = async {
        let mut plan = Plan::new(&settings, config)?;
        // Before signals are handled, so that Ctrl-C ends the prompt.
        if !config.has_destination() {
            confirm_stdout()?;
        }
        plan.traces = Traces::start();
        let result = publish(&plan, &until, &settings).await;
        plan.traces.finish().await;
        result
    };
    result.await.map_err(|failure| settings.logs.log_failure(failure))
}

async fn publish(
    target: &Target,
    outbox: &str,
    plan: &Plan,
    until: &ExitArgs,
    settings: &RelayArgs,
) -> Result<(), Failure> {
    let logs = &settings.logs;
    let mut requests = StopRequests::listen()?;
    let monitor = Monitor::new(&settings.http, Scope::One);
    monitor.add(outbox, &plan.names(outbox)?);
    let _reporting = monitor.start().await?;
    let wait_for_database = until.runs_until_stopped() && !settings.limits.fail_fast;
    let target = target.with(settings.database_settings());
    let waiting = |reason: &str| monitor.waiting(outbox, reason);
    let Some(database) = start::open(&target, wait_for_database, waiting, &mut requests).await? else {
        logs.status("stopped before the database could be reached");
        return Ok(());
    };
    let served = plan.start()?;
    if settings.limits.fail_fast {
        served.check().await?;
    }
    let relay = monitor.observe(outbox, served.relay(outbox, &database, settings)).build()?;
    monitor.watch_destinations(served.fault_checks());
    monitor.running(outbox, &relay.handle(), database, settings.limits.idle_poll);
    let (mut shutdown, mut stop) = (Shutdown::new(relay.handle()), Stop::No);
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
                let status = stop.escalate();
                shutdown.request(stop);
                logs.status(status);
            }
        }
    };
    served.close().await;
    logs.status(&summary_line(&summary, started.elapsed()));
    if until.once || until.drain {
        shutdown.failure_lines().iter().for_each(|line| logs.status(line));
    }
    served.check_not_terminated()?;
    shutdown.check(&summary)
}

async fn run_relay(relay: Relay, until: &ExitArgs) -> Result<Summary, Error> {
    match until.for_time {
        Some(time) => relay.run_until(tokio::time::sleep(time).boxed()).await,
        None => start::run(relay, until).await,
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
