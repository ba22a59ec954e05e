//! Decides what a relay without routes does in an outbox that has branches, as during a rollout of fan-out or its rollback.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::settings::{DeadPolicy, Settings};
use crate::admin::RelayInfo;
use crate::branching::Branching;
use crate::error::Error;
use crate::fan_out::{COPIER, Identity, is_mover, refuse_rival};
use crate::internal::backend;

/// A lease that ends this soon is not worth another query.
const MAX_UNCHECKED_LEASE: Duration = Duration::from_mins(1);

fn fills_branches(relay: &RelayInfo) -> bool {
    relay.destinations.iter().any(|name| name == COPIER)
}

/// What a relay without routes does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// It moves every message into its own branch, and publishes that.
    ThroughBranch,
    /// It publishes its own branch. It leaves the outbox to other relays, whose routes may list more destinations.
    BranchOnly,
    /// It publishes from the outbox.
    Direct,
    /// It publishes nothing, because another relay fills branches and none is known to be its own.
    Standby,
}

/// The result of [`Single::verify`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The mode applies while the relay keeps its lease and the other relays stay the same.
    Holds,
    /// The mode applies now. But a relay has lost its lease, and its last move may still commit.
    HoldsForNow,
    Outdated,
}

/// A relay without routes in an outbox with branches.
#[derive(Clone)]
pub(super) struct Single {
    source: Arc<dyn Branching>,
    identity: Identity,
    /// The branches that may be its own.
    candidates: Vec<String>,
    on_dead: DeadPolicy,
    lease: Duration,
}

impl Single {
    pub(super) fn new(
        source: Arc<dyn Branching>,
        identity: Identity,
        marked: &BTreeSet<String>,
        settings: &Settings,
    ) -> Self {
        let candidates = marked.iter().filter(|name| identity.may_be(name)).cloned().collect();
        Self { source, identity, candidates, on_dead: settings.on_dead, lease: settings.lease }
    }

    /// The name of its destination, if that is known and has a branch.
    pub(super) fn own_branch(&self) -> Option<&str> {
        self.candidates.first().filter(|_| matches!(self.identity, Identity::Known(_))).map(String::as_str)
    }

    pub(super) fn mode(&self, relays: &[RelayInfo]) -> Mode {
        let live = || relays.iter().filter(|relay| relay.lease_left.is_some());
        match self.own_branch() {
            Some(_) if live().all(is_mover) => Mode::ThroughBranch,
            Some(_) => Mode::BranchOnly,
            None if live().any(fills_branches) => Mode::Standby,
            None => Mode::Direct,
        }
    }

    /// Makes sure that a dead relay's lease expires while this relay renews none on the outbox.
    pub(super) async fn shorten_leases(&self, relays: &[RelayInfo]) -> Result<(), Error> {
        if relays.iter().any(|relay| relay.lease_left > Some(MAX_UNCHECKED_LEASE))
            && let Some(backend) = backend::of_store(&*self.source)
        {
            backend.shorten_leases(self.lease).await?;
        }
        Ok(())
    }

    /// Why the relay needs an operator to identify its destination, if it does.
    pub(super) async fn obstacle(&self, mode: Mode) -> Result<Option<String>, Error> {
        let Some(fix) = self.identity.fix() else { return Ok(None) };
        let cause = match mode {
            Mode::Standby => Some("another relay uses branches".to_owned()),
            _ => self.backlog().await?,
        };
        Ok(cause.map(|cause| format!("{cause}, and this relay cannot tell which branch is its own; {fix}")))
    }

    /// Refuses a relay that was probably started only for the stranded messages of its branch. It would also take new messages
    /// away from the destination of a running relay.
    pub(super) async fn check_rivals(&self, relays: &[RelayInfo]) -> Result<(), Error> {
        let Some(own) = self.own_branch() else { return Ok(()) };
        match refuse_rival(relays, own) {
            Some(refusal) if self.backlog().await?.is_some() => Err(refusal),
            _ => Ok(()),
        }
    }

    /// Describes the first branch with messages that a direct publish could overtake.
    async fn backlog(&self) -> Result<Option<String>, Error> {
        for name in &self.candidates {
            let branch = self.source.branch(name)?;
            let stats = branch.admin.stats(Some(1)).await.map_err(|error| branch.explain(&error))?;
            if stats.ready.count + stats.waiting.count > 0 {
                return Ok(Some(format!("the branch of {name} has pending messages")));
            }
            if stats.dead.count > 0 && self.on_dead == DeadPolicy::Park {
                return Ok(Some(format!("the branch of {name} has dead messages")));
            }
        }
        Ok(None)
    }

    /// Checks that a running relay is still in the right mode. `may_have_moved` is whether another relay may have moved
    /// messages since the last check.
    pub(super) async fn verify(&self, mode: Mode, may_have_moved: bool) -> Result<Verdict, Error> {
        let relays = self.source.relays().await?;
        if self.mode(&relays) != mode {
            return Ok(Verdict::Outdated);
        }
        if mode == Mode::BranchOnly {
            self.shorten_leases(&relays).await?;
        }
        if mode != Mode::Direct || !may_have_moved || self.candidates.is_empty() {
            return Ok(Verdict::Holds);
        }
        Ok(match self.backlog().await? {
            Some(_) => Verdict::Outdated,
            None if relays.iter().any(fills_branches) => Verdict::HoldsForNow,
            None => Verdict::Holds,
        })
    }
}
