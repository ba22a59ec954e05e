//! Runs a relay for each of several outboxes, and follows the outboxes that patterns find.

mod outbox;

use std::collections::BTreeMap;
use std::future::pending;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, FuturesUnordered, Stream};
use futures_util::{FutureExt, StreamExt};
use posthaste::Summary;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::outbox::{Context, Ended};
use super::args::{ExitArgs, RelayArgs};
use super::destination::Plan;
use super::monitor::Monitor;
use super::stop::{Stop, summary_line};
use crate::database::Target;
use crate::failure::Failure;
use crate::health::Scope;
use crate::outboxes::{DISCOVERY_INTERVAL, Outbox, Outboxes};
use crate::shutdown::StopRequests;

/// How many failures the final error quotes. The log has all of them.
const MAX_QUOTED_FAILURES: usize = 3;

pub(super) async fn publish(
    mut outboxes: Outboxes,
    plan: &Plan,
    until: &ExitArgs,
    settings: &RelayArgs,
) -> Result<(), Failure> {
    plan.validate(settings)?;
    plan.check_routes(&outboxes)?;
    let waiting = outboxes.take_waiting();
    outboxes.check()?;
    let mut requests = StopRequests::listen()?;
    let monitor = Monitor::new(&settings.http, Scope::Many);
    let served = plan.start()?;
    served.expect_many_outboxes();
    monitor.watch_destinations(served.fault_checks());
    let (context, started) =
        (Context::new(&outboxes, plan, &served, &monitor, until, settings), Instant::now());
    let mut relays = Relays::new(&context, waiting);
    let _reporting = monitor.start().await?;
    if settings.limits.fail_fast {
        served.check().await?;
    }
    let searches = searches(&outboxes);
    let deadline = async {
        match until.for_time {
            Some(time) => sleep(time).await,
            None => pending().await,
        }
    };
    tokio::pin!(searches, deadline);
    let mut signalled = Stop::No;
    while relays.is_searching || !relays.tasks.is_empty() {
        let is_running = relays.stop == Stop::No;
        tokio::select! {
            Some(ended) = relays.tasks.next() => relays.ended(ended),
            Some(found) = searches.next(), if relays.is_searching => relays.searched(found)?,
            _ = served.terminated(), if is_running => relays.stop(Stop::Finish),
            () = &mut deadline, if is_running => relays.stop(Stop::Finish),
            () = requests.next() => {
                settings.logs.status(signalled.escalate());
                relays.stop(signalled);
            }
        }
    }
    served.close().await;
    settings.logs.status(&summary_line(&relays.total, started.elapsed()));
    served.check_not_terminated()?;
    relays.result()
}

/// The outboxes that match the patterns: now, and then periodically.
fn searches(outboxes: &Outboxes) -> impl Stream<Item = Result<Vec<Outbox>, Failure>> {
    stream::unfold(false, async |is_repeat| {
        if is_repeat {
            sleep(DISCOVERY_INTERVAL).await;
        }
        Some((outboxes.discover().await, true))
    })
}

/// The relays of the process, and the results of those that have ended.
struct Relays<'a> {
    context: &'a Context<'a>,
    tasks: FuturesUnordered<LocalBoxFuture<'a, (u64, String, Ended)>>,
    current: BTreeMap<String, Current>,
    tasks_started: u64,
    is_searching: bool,
    has_searched: bool,
    search_failure: Option<String>,
    stop: Stop,
    total: Summary,
    failures: Vec<String>,
}

struct Current {
    /// Distinguishes its task from that of a dropped outbox of the same name.
    task: u64,
    is_named: bool,
    stop: watch::Sender<Stop>,
}

impl<'a> Relays<'a> {
    /// Starts the relays of the named outboxes, including those that are `waiting` for their URL file.
    fn new(context: &'a Context<'a>, waiting: Vec<String>) -> Self {
        let outboxes = context.outboxes;
        let mut relays = Self {
            context,
            tasks: FuturesUnordered::new(),
            current: BTreeMap::new(),
            tasks_started: 0,
            is_searching: outboxes.has_patterns(),
            has_searched: false,
            search_failure: None,
            stop: Stop::No,
            total: Summary::default(),
            failures: Vec::new(),
        };
        outboxes.named().iter().for_each(|it| relays.start(it.name.clone(), Some(it.target.clone()), true));
        waiting.into_iter().for_each(|name| relays.start(name, None, true));
        if !relays.is_searching {
            context.monitor.searched(None);
        }
        relays
    }

    fn start(&mut self, name: String, target: Option<Target>, is_named: bool) {
        let (stop, requests) = watch::channel(Stop::No);
        self.tasks_started += 1;
        let task = self.tasks_started;
        self.current.insert(name.clone(), Current { task, is_named, stop });
        self.context.count.set(self.current.len());
        if let Some(serving) = self.context.serve(name.clone(), target, !self.has_searched, requests) {
            self.tasks.push(serving.map(move |ended| (task, name, ended)).boxed_local());
        }
    }

    /// Starts the relays of new outboxes, and stops those of dropped ones. A failed search changes nothing.
    fn searched(&mut self, found: Result<Vec<Outbox>, Failure>) -> Result<(), Failure> {
        let (context, is_first) = (self.context, !self.has_searched);
        self.is_searching = context.keeps_running();
        match found {
            Ok(found) => {
                self.search_failure = None;
                self.follow(found);
                if is_first && self.current.is_empty() {
                    let text = "no outbox matches the patterns";
                    if context.retries(true) {
                        tracing::warn!("{text}; waiting for one");
                    } else {
                        self.fail(text.to_owned());
                    }
                }
            }
            Err(failure)
                if is_first
                    && self.current.is_empty()
                    && !(failure.is_transient() && context.retries(true)) =>
            {
                return Err(failure);
            }
            Err(failure) => {
                let text = format!("cannot search for outboxes: {}", failure.text());
                if !context.retries(is_first) {
                    self.fail(text.clone());
                } else if self.search_failure.as_ref() != Some(&text) {
                    tracing::warn!("{text}; trying again");
                }
                self.search_failure = Some(text);
            }
        }
        self.has_searched = true;
        context.monitor.searched(self.search_failure.clone());
        Ok(())
    }

    fn follow(&mut self, found: Vec<Outbox>) {
        let found: BTreeMap<_, _> = found.into_iter().map(|outbox| (outbox.name.clone(), outbox)).collect();
        for (name, dropped) in
            self.current.extract_if(.., |name, it| !it.is_named && !found.contains_key(name))
        {
            tracing::info!(outbox = name, "the outbox no longer exists under this name");
            // Its table is gone, or belongs to a named outbox now.
            dropped.stop.send_replace(Stop::Abandon);
            self.context.monitor.remove(&name);
        }
        for (name, outbox) in found {
            if !self.current.contains_key(&name) {
                self.start(name, Some(outbox.target), false);
            }
        }
    }

    fn ended(&mut self, (task, name, Ended { summary, failure }): (u64, String, Ended)) {
        let total = &mut self.total;
        total.published += summary.published;
        total.retried += summary.retried;
        total.dead += summary.dead;
        total.stale += summary.stale;
        total.abandoned += summary.abandoned;
        total.unsettled += summary.unsettled;
        if let Some(failure) = failure.filter(|_| self.current.get(&name).is_some_and(|it| it.task == task)) {
            self.fail(format!("outbox {name}: {}", failure.text()));
        }
    }

    fn fail(&mut self, text: String) {
        tracing::error!("{text}");
        self.failures.push(text);
        if self.context.settings.limits.fail_fast {
            self.stop(Stop::Finish);
        }
    }

    fn stop(&mut self, stop: Stop) {
        if stop > self.stop {
            (self.stop, self.is_searching) = (stop, false);
            self.context.monitor.stopping();
            self.current.values().for_each(|relay| _ = relay.stop.send_replace(stop));
        }
    }

    fn result(mut self) -> Result<(), Failure> {
        if self.context.until.for_time.is_some() {
            self.failures.extend(self.search_failure);
        }
        if self.failures.is_empty() {
            return Ok(());
        }
        self.failures.sort();
        self.failures.dedup();
        let omitted = self.failures.split_off(self.failures.len().min(MAX_QUOTED_FAILURES)).len();
        self.failures.extend((omitted > 0).then(|| format!("and {omitted} more, which the log lists")));
        Err(Failure::failed(self.failures.join("; "))
            .hint("run `posthaste doctor` with the same configuration"))
    }
}
