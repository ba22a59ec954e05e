//! What the targets of one publisher have told any relay of a group: what they accept and refuse, and that it must wait.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hashbrown::HashMap;

use super::evidence::Evidence;
use crate::publisher::FailureClass;
use crate::relay::scope::Scope;

/// With more targets than this, the evidence is forgotten and further pauses are not shared.
const MAX_TARGETS: usize = 16_384;
/// While others fail, a target that gets no records is assumed to work for this long.
const IDLE_TRUST: Duration = Duration::from_mins(1);

/// The evidence and the requested pauses of a publisher's targets.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    events: AtomicU64,
    /// How many pauses have ended early.
    lifted: AtomicU64,
    targets: Mutex<Targets>,
}

#[derive(Debug, Default)]
struct Targets {
    evidence: HashMap<Scope, Evidence>,
    pauses: HashMap<Scope, RequestedPause>,
    /// The latest acceptance of any target.
    accepted_at: Option<Instant>,
}

impl Targets {
    fn evidence(&mut self, scope: Scope, now: Instant) -> &mut Evidence {
        if self.evidence.len() >= MAX_TARGETS {
            self.evidence.clear();
            self.pauses.retain(|_, pause| now < pause.until);
        }
        self.evidence.entry(scope).or_default()
    }
}

/// A target's request to send it nothing for a while.
#[derive(Debug, Clone)]
pub(crate) struct RequestedPause {
    /// The relay that received it.
    pub(crate) relay: u64,
    /// The number of the event in which it was received.
    pub(crate) number: u64,
    pub(crate) since: Instant,
    pub(crate) until: Instant,
    pub(crate) reason: String,
    pub(crate) class: FailureClass,
}

impl Ledger {
    fn targets(&self) -> MutexGuard<'_, Targets> {
        self.targets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Numbers a start or a result.
    pub(crate) fn next_event(&self) -> u64 {
        self.events.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn add_acceptance(&self, scope: Scope, (began, ended): (u64, u64), now: Instant) {
        let mut targets = self.targets();
        targets.evidence(scope, now).accepted(began, ended);
        targets.accepted_at = Some(now);
    }

    pub(crate) fn with_evidence<T>(
        &self,
        scope: Scope,
        now: Instant,
        f: impl FnOnce(&mut Evidence) -> T,
    ) -> T {
        f(self.targets().evidence(scope, now))
    }

    /// Whether every target that was tried fails, or none has accepted anything for long since a failure. The
    /// evidence of `ignored` does not count.
    pub(crate) fn is_down(&self, ignored: Option<Scope>, since: Instant, now: Instant) -> bool {
        let targets = self.targets();
        let is_silent = targets.accepted_at <= Some(since) && now >= since + IDLE_TRUST;
        let works = |evidence: &Evidence| evidence.has_accepted() && evidence.failing_since(now).is_none();
        is_silent
            || !targets.evidence.iter().any(|(scope, evidence)| Some(*scope) != ignored && works(evidence))
    }

    /// Ends a pause that was requested before an attempt `began`.
    pub(crate) fn lift(&self, scope: Scope, began: u64, now: Instant) {
        let pauses = &mut self.targets().pauses;
        let is_outdated = pauses.get(&scope).is_some_and(|pause| pause.number < began);
        if is_outdated
            && let Some(pause) = pauses.remove(&scope)
            && now < pause.until
        {
            self.lifted.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn add_pause(&self, scope: Scope, pause: RequestedPause) {
        let pauses = &mut self.targets().pauses;
        let should_store = match pauses.get(&scope) {
            Some(known) => known.until < pause.until,
            None => pauses.len() < MAX_TARGETS,
        };
        if should_store {
            pauses.insert(scope, pause);
        }
    }

    pub(crate) fn pause(&self, scope: Scope, now: Instant) -> Option<RequestedPause> {
        self.targets().pauses.get(&scope).filter(|pause| now < pause.until).cloned()
    }

    /// A number that changes whenever a pause ends early.
    pub(crate) fn lifted(&self) -> u64 {
        self.lifted.load(Ordering::Relaxed)
    }
}
