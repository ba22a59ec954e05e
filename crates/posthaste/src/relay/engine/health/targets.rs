//! The circuits of a destination's targets. Only those that are failing or in use are kept.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::{Duration, Instant};

use hashbrown::HashMap;

use super::breaker::Breaker;
use super::circuit::Circuit;
use super::concurrency::Bounds;
use crate::health::{Outage, RelayReport, TargetReport};
use crate::internal::truncate::truncate_chars;
use crate::relay::engine::invariant::ensure;
use crate::relay::scope::TargetId;

/// The most failing targets that are tracked. The failure of a further one counts against the whole destination.
const MAX_FAILING: usize = 65_536;
const MIN_KEPT: usize = 4_096;
const MAX_NAME_CHARS: usize = 200;
/// All failing targets together are probed this often, but each at least once in `MAX_SHARED_PAUSE`.
const PROBE_SPACING: Duration = Duration::from_millis(200);
const MAX_SHARED_PAUSE: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Targets {
    bounds: Bounds,
    circuits: HashMap<TargetId, Circuit>,
    /// The names of the targets that have a breaker.
    failing: BTreeMap<TargetId, String>,
    /// The target whose pause was ended last, for round-robin order.
    last_hurried: TargetId,
    prune_at: usize,
}

impl Targets {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            circuits: HashMap::new(),
            failing: BTreeMap::new(),
            last_hurried: TargetId::default(),
            prune_at: MIN_KEPT,
        }
    }

    pub(super) fn bounds(&self) -> Bounds {
        self.bounds
    }

    pub(super) fn get(&self, target: TargetId) -> Option<&Circuit> {
        self.circuits.get(&target)
    }

    pub(super) fn entry(&mut self, target: TargetId, now: Instant) -> &mut Circuit {
        self.circuits.entry(target).or_insert_with(|| Circuit::new(self.bounds, now))
    }

    pub(super) fn len(&self) -> usize {
        self.circuits.len()
    }

    pub(super) fn check(&self) {
        let mut open = 0;
        for (target, circuit) in &self.circuits {
            circuit.concurrency.check();
            ensure(
                circuit.breaker.is_some() == self.is_failing(*target),
                "exactly the failing targets have a breaker",
            );
            open += usize::from(circuit.breaker.is_some());
        }
        ensure(open == self.failing.len(), "each failing target has a circuit");
        ensure(open <= MAX_FAILING, "the number of failing targets is limited");
    }

    pub(super) fn failing(&self) -> usize {
        self.failing.len()
    }

    pub(super) fn is_failing(&self, target: TargetId) -> bool {
        self.failing.contains_key(&target)
    }

    /// Whether any target has shown more than a single error.
    pub(super) fn is_confirmed(&self) -> bool {
        let breaker = |target: &TargetId| self.get(*target)?.breaker.as_ref();
        self.failing.keys().filter_map(breaker).any(Breaker::is_confirmed)
    }

    /// The shortest pause of a failing target.
    pub(super) fn shared_pause(&self) -> Duration {
        let others = u32::try_from(self.failing.len().saturating_sub(1)).unwrap_or(u32::MAX);
        (PROBE_SPACING * others).min(MAX_SHARED_PAUSE)
    }

    /// Registers a target as failing. Returns `false` if there are too many.
    pub(super) fn open(&mut self, target: TargetId, name: impl FnOnce() -> String) -> bool {
        let fits = self.failing.len() < MAX_FAILING || self.is_failing(target);
        if fits {
            self.failing.entry(target).or_insert_with(|| truncate_chars(&name(), MAX_NAME_CHARS).to_owned());
        }
        fits
    }

    pub(super) fn name(&self, target: TargetId) -> String {
        self.failing.get(&target).cloned().unwrap_or_default()
    }

    /// Unregisters a target whose breaker is gone, and returns its name.
    pub(super) fn closed(&mut self, target: TargetId) -> Option<String> {
        self.failing.remove(&target)
    }

    pub(super) fn breakers(&mut self) -> impl Iterator<Item = (TargetId, &mut Breaker)> {
        self.circuits.iter_mut().filter_map(|(target, circuit)| Some((*target, circuit.breaker.as_mut()?)))
    }

    /// Ends the pauses of the next `count` failing targets, unless they asked for them. Returns whether any ended.
    pub(super) fn end_pauses(&mut self, count: usize, now: Instant) -> bool {
        let last = self.last_hurried;
        let mut has_ended = false;
        let later = self.failing.range((Bound::Excluded(last), Bound::Unbounded));
        for (target, _) in later.chain(self.failing.range(..=last)).take(count) {
            self.last_hurried = *target;
            let breaker = self.circuits.get_mut(target).and_then(|circuit| circuit.breaker.as_mut());
            if let Some(breaker) = breaker
                && !breaker.is_requested()
                && breaker.probe_at(true) > now
            {
                breaker.end_pause(now);
                has_ended = true;
            }
        }
        has_ended
    }

    /// Forgets the outages that match.
    pub(super) fn forget(&mut self, matches: impl Fn(&Breaker) -> bool) {
        self.failing.retain(|target, _| {
            let breaker = self.circuits.get(target).and_then(|circuit| circuit.breaker.as_ref());
            let is_removed = breaker.is_none_or(&matches) && self.circuits.remove(target).is_some();
            !is_removed
        });
    }

    /// Drops the healthy targets that are not in use, when there are many.
    pub(super) fn prune(&mut self, is_in_use: impl Fn(TargetId) -> bool) {
        if self.circuits.len() >= self.prune_at {
            self.circuits.retain(|target, circuit| circuit.breaker.is_some() || is_in_use(*target));
            self.prune_at = self.circuits.len() + MIN_KEPT.max(self.circuits.len() / 2);
        }
    }

    /// The targets that have failed for longest.
    pub(super) fn report(&self, outage: impl Fn(TargetId, &Breaker) -> Outage) -> Vec<TargetReport> {
        let breaker =
            |(target, name): (&TargetId, _)| Some((self.get(*target)?.breaker.as_ref()?, name, *target));
        let mut all: Vec<(_, &String, _)> = self.failing.iter().filter_map(breaker).collect();
        if all.len() > RelayReport::MAX_LISTED {
            all.select_nth_unstable_by_key(RelayReport::MAX_LISTED, |(breaker, ..)| breaker.since());
            all.truncate(RelayReport::MAX_LISTED);
        }

        all.sort_by_key(|(breaker, name, _)| (breaker.since(), *name));
        all.into_iter()
            .map(|(breaker, name, target)| TargetReport {
                name: name.clone(),
                outage: outage(target, breaker),
            })
            .collect()
    }
}
