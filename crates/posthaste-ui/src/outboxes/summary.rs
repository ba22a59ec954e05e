//! The health of one outbox. The rules are those of its own pages and of the alerts in `ops/prometheus`.

use std::time::{Duration, SystemTime};

use posthaste::ops::{Cause, Health};
use posthaste::{Clock, Error, ErrorKind, Stats, SystemClock};

/// The threshold of the alert `PosthasteLag`.
const MAX_LAG: Duration = Duration::from_mins(1);

/// The kinds of problem, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    Unreachable,
    Unreadable,
    Slow,
    NotMigrated,
    NoRelay,
    Unavailable,
    Unsettled,
    Degraded,
    Dead,
    Lag,
    Unrouted,
    Paused,
}

/// The result of one check.
pub(crate) struct Summary {
    pub(crate) at: SystemTime,
    /// `None` if the outbox could not be read.
    pub(crate) stats: Option<Stats>,
    /// Most urgent first, and one of each kind. The detail is empty if the counts explain the problem.
    pub(crate) problems: Vec<(Problem, String)>,
}

impl Summary {
    pub(super) fn new(stats: Stats, health: &Health) -> Self {
        let live = || stats.relays.iter().filter(|relay| relay.lease_left.is_some());
        let rules = [
            (Problem::NoRelay, live().next().is_none()),
            (Problem::Dead, stats.dead.count > 0),
            (Problem::Lag, stats.oldest_ready_age.is_some_and(|age| age > MAX_LAG)),
            (Problem::Unrouted, live().any(|relay| relay.unrouted > 0)),
        ];
        let broken =
            rules.into_iter().filter(|(_, applies)| *applies).map(|(problem, _)| (problem, String::new()));
        let reported = health.findings().into_iter().filter_map(|finding| match finding.cause {
            Cause::Unreported => None,
            Cause::Unavailable => Some((Problem::Unavailable, finding.summary)),
            Cause::Unsettled => Some((Problem::Unsettled, finding.summary)),
            _ => Some((Problem::Degraded, finding.summary)),
        });
        let paused = stats.destinations.iter().filter(|destination| destination.paused_for.is_some());
        let paused = paused.map(|destination| (Problem::Paused, format!("{} is paused", destination.name)));
        let mut problems: Vec<_> = broken.chain(reported).chain(paused).collect();
        problems.sort_by_key(|(problem, _)| *problem);
        problems.dedup_by_key(|(problem, _)| *problem);
        Self { at: SystemClock.now(), stats: Some(stats), problems }
    }

    pub(super) fn failed(error: &Error) -> Self {
        let problem = match error.kind() {
            ErrorKind::Unavailable => Problem::Unreachable,
            ErrorKind::NotMigrated => Problem::NotMigrated,
            _ => Problem::Unreadable,
        };
        Self::unread(problem, error.to_string())
    }

    pub(super) fn slow() -> Self {
        Self::unread(Problem::Slow, "the database is slow or unreachable, or the table is locked".to_owned())
    }

    fn unread(problem: Problem, detail: String) -> Self {
        Self { at: SystemClock.now(), stats: None, problems: vec![(problem, detail)] }
    }

    /// Zero if healthy. A problem outweighs all less urgent ones together.
    pub(crate) fn urgency(&self) -> u32 {
        self.problems.iter().map(|(problem, _)| 1 << (Problem::Paused as u32 - *problem as u32)).sum()
    }
}
