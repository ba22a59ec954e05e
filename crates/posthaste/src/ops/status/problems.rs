//! What is wrong with an outbox. `status`, `doctor` and the dashboard all present this list.

use std::cmp::Reverse;

use super::health::{DeliveryState, Health, diagnosis, resume, unsettled};
use super::lag::MAX_LAG;
use super::leftover::display_name;
use super::route_mismatch;
use crate::fan_out::COPIER;
use crate::internal::text::human;
use crate::internal::waiting::is_waiting;
use crate::ops::finding::Cause;
use crate::{Count, DEFAULT_DESTINATION, Finding, Stats};

/// Something that keeps messages from being delivered, or that an operator should resolve.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Problem {
    /// What kind it is.
    pub kind: ProblemKind,
    /// How urgent it is.
    pub urgency: Urgency,
    /// A few words, such as `rabbit unavailable`.
    pub label: String,
    /// Its description and its fix.
    pub finding: Finding,
}

/// The kinds of [`Problem`], the most serious first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "`problems` describes each")]
pub enum ProblemKind {
    NoRelay,
    WaitingRelay,
    LeftoverRelay,
    DifferentRoutes,
    Unavailable,
    Unsettled,
    FailedMessages,
    Degraded,
    Unserved,
    Dead,
    Lag,
    UnknownLag,
    Blocked,
    Unrouted,
    Paused,
}

/// How urgently a [`Problem`] needs attention, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// No message is affected yet.
    Latent,
    /// Some messages wait.
    Degraded,
    /// Messages cannot be delivered.
    Failing,
}

/// The problems of an outbox, the most urgent first. It is healthy if there are none.
pub fn problems(stats: &Stats, health: &Health) -> Vec<Problem> {
    use ProblemKind as Kind;
    let mut problems = Vec::new();
    let mut add = |kind, label: &str, finding| {
        let urgency = match kind {
            Kind::NoRelay if stats.ready.count + stats.waiting.count == 0 => Urgency::Latent,
            Kind::NoRelay | Kind::WaitingRelay | Kind::Unavailable | Kind::Unsettled => Urgency::Failing,
            _ => Urgency::Degraded,
        };
        problems.push(Problem { kind, urgency, label: label.to_owned(), finding });
    };
    let live = || stats.relays.iter().filter(|relay| relay.lease_left.is_some());
    let has_relay = live().next().is_some();
    for (kind, label, finding) in relay_problems(stats, health) {
        add(kind, label, finding);
    }

    for destination in &health.destinations {
        let name = &destination.name;
        if destination.state == DeliveryState::Paused {
            let message = match name.as_str() {
                COPIER => "the move into the branches is paused".to_owned(),
                _ => format!("destination {name} is paused"),
            };
            let fix = format!("run `posthaste {}`", resume(name));
            add(Kind::Paused, &format!("{name} paused"), Finding::warning("paused", message, fix));
        }
        // The outbox also remembers destinations that are no longer used.
        let may_be_needed = stats.ready.count > 0 && !health.unneeded.contains(name);
        if destination.state == DeliveryState::NoRelay && has_relay && may_be_needed {
            let message = format!("no relay serves destination {name}");
            let fix = "start one if messages are routed to it";
            add(Kind::Unserved, &format!("no relay for {name}"), Finding::warning("relays", message, fix));
        }
        for finding in destination.findings() {
            let (kind, condition) = match finding.cause {
                Cause::Unavailable => (Kind::Unavailable, "unavailable"),
                Cause::Throttled => (Kind::Degraded, "throttled"),
                // The outage explains its targets' failures.
                Cause::FailingTarget if destination.state == DeliveryState::Unavailable => continue,
                _ => (Kind::Degraded, "degraded"),
            };
            add(kind, &format!("{name} {condition}"), diagnosis(finding).about(name));
        }
    }
    for message in &health.unsettled {
        add(Kind::Unsettled, "unsettled messages", diagnosis(unsettled(message)));
    }
    if let Some(finding) = health.failures.diagnosis() {
        add(Kind::FailedMessages, "failed messages", finding);
    }
    let total = |Count { count, capped }| format!("{count}{}", if capped { "+" } else { "" });
    if stats.dead.count > 0 {
        let fix = "inspect them with `posthaste list --group-by error`, then redrive or discard them";
        let message = format!("dead letters: {}", total(stats.dead));
        add(Kind::Dead, "dead letters", Finding::warning("dead_letters", message, fix));
    }
    if let Some(count) = health.uncommitted {
        let message = format!(
            "an open transaction holds about {count} uncommitted messages, which slow all delivery down"
        );
        let fix = "commit it or roll it back, and enqueue large batches in several transactions";
        add(Kind::Lag, "large open transaction", Finding::warning("uncommitted", message, fix));
    }
    if health.lag.age > MAX_LAG {
        let bound = if health.lag.capped { "at least " } else { "" };
        let message = format!("the oldest overdue message has waited for {bound}{}", human(health.lag.age));
        add(Kind::Lag, "old backlog", Finding::warning("lag", message, "run `posthaste explain`"));
    } else if health.lag.capped {
        let message = "the lag is a lower bound, because not every pending message was examined";
        add(
            Kind::UnknownLag,
            "lag unknown",
            Finding::warning("lag", message, "run `posthaste status --exact`"),
        );
    }
    if stats.blocked.count > 0 {
        let message = format!("messages blocked by an earlier one of their key: {}", total(stats.blocked));
        add(Kind::Blocked, "blocked keys", Finding::info("blocked", message, "run `posthaste explain`"));
    }
    if live().any(|relay| relay.unrouted > 0) {
        let fix = "add a route for them; `posthaste list --state ready` shows their event types";
        add(
            Kind::Unrouted,
            "unrouted messages",
            Finding::warning("routes", "some messages match no route", fix),
        );
    }
    problems.sort_by_key(|problem| Reverse(problem.urgency));
    problems
}

/// The arguments that start a relay for an outbox. A relay with `--to` would send every message to one destination, and
/// one without any destination would consume the backlog by printing it.
pub fn start_relay(stats: &Stats) -> &'static str {
    let has_routes = stats.destinations.iter().any(|destination| destination.name != DEFAULT_DESTINATION);
    if has_routes { "relay --config FILE" } else { "relay --to DESTINATION" }
}

/// The relays that are missing, and those that should not run.
fn relay_problems(stats: &Stats, health: &Health) -> Vec<(ProblemKind, &'static str, Finding)> {
    let mut problems = Vec::new();
    let mut add = |kind, label, message: &str, fix: &str| {
        problems.push((kind, label, Finding::warning("relays", message, fix)));
    };

    let live: Vec<_> = stats.relays.iter().filter(|relay| relay.lease_left.is_some()).collect();
    let start = format!("start one: `posthaste {}`", start_relay(stats));
    if live.is_empty()
        && let Some(relay) = stats.relays.iter().find(|relay| is_waiting(relay))
    {
        let message = format!("the relay {} runs, but publishes nothing", display_name(relay));
        let fix = "restart it with the routes, or with --to-name as its log advises";
        add(ProblemKind::WaitingRelay, "waiting relay", &message, fix);
    } else if live.is_empty() {
        add(ProblemKind::NoRelay, "no relay", "no relay is running", &start);
    } else if live.iter().all(|relay| health.reports.iter().any(|it| it.relay == relay.id && it.is_postdated))
    {
        let message = "no relay has renewed its lease since the database's clock stepped back";
        add(ProblemKind::NoRelay, "no relay", message, &format!("if none is running, {start}"));
    }

    for name in &health.leftover_relays {
        let message = format!(
            "the relay {name} runs with --to beside relays with fan-out. While those are stopped, it can send new \
             messages to its own destination only"
        );
        add(
            ProblemKind::LeftoverRelay,
            "leftover relay",
            &message,
            "stop it, or restart it with the same routes",
        );
    }

    let mismatch = route_mismatch::find(stats, &health.reports, &health.leftover_relays);
    problems.extend(mismatch.map(|finding| (ProblemKind::DifferentRoutes, "different routes", finding)));
    problems
}
