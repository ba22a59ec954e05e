//! Decides what a relay without routes does in an outbox that has branches, as during a rollout of fan-out or its rollback.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::settings::{DeadPolicy, Settings};
use crate::admin::RelayInfo;
use crate::branching::Branching;
use crate::error::Error;
use crate::fan_out::{COPIER, Identity, is_mover, refuse_rival};
use crate::health::StoredReport;
use crate::setup::Setup;

fn fills_branches(relay: &RelayInfo) -> bool {
    relay.destinations.iter().any(|name| name == COPIER)
}

/// The result of [`Single::verify`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The relay may publish while it keeps its lease and the other relays stay the same.
    Holds,
    /// It may publish now. But a relay has lost its lease, and its last move may still commit.
    HoldsForNow,
    Outdated,
}

/// A relay without routes in an outbox with branches.
///
/// If it has a branch of its own, it moves every message into that and publishes it. Otherwise it publishes from the outbox.
#[derive(Clone)]
pub(super) struct Single {
    source: Arc<dyn Branching>,
    identity: Identity,
    /// The branches that may be its own.
    candidates: Vec<String>,
    on_dead: DeadPolicy,
}

impl Single {
    pub(super) fn new(
        source: Arc<dyn Branching>,
        identity: Identity,
        marked: &BTreeSet<String>,
        settings: &Settings,
    ) -> Self {
        let candidates = marked.iter().filter(|name| identity.may_be(name)).cloned().collect();
        Self { source, identity, candidates, on_dead: settings.on_dead }
    }

    /// The name of its destination, if that is known and has a branch.
    pub(super) fn own_branch(&self) -> Option<&str> {
        self.candidates.first().filter(|_| matches!(self.identity, Identity::Known(_))).map(String::as_str)
    }

    /// A live relay that does not handle the branches as this one does. This one waits for it.
    pub(super) fn blocker<'a>(&self, relays: &'a [RelayInfo]) -> Option<&'a RelayInfo> {
        let mut live = relays.iter().filter(|relay| relay.lease_left.is_some());
        match self.own_branch() {
            Some(_) => live.find(|relay| !is_mover(relay)),
            None => live.find(|relay| fills_branches(relay)),
        }
    }

    /// Why the relay needs an operator to identify its destination, if it does.
    pub(super) async fn obstacle(&self) -> Result<Option<String>, Error> {
        let Some(fix) = self.identity.fix() else { return Ok(None) };
        let cause = self.backlog().await?;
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

    /// Checks that a running relay may continue. `may_have_moved` is whether another relay may have moved messages since the
    /// last check.
    pub(super) async fn verify(
        &self,
        setup: &Setup,
        peers: &[StoredReport],
        may_have_moved: bool,
    ) -> Result<Verdict, Error> {
        let mut relays = self.source.relays().await?;
        setup.remove_yielding(&mut relays, peers);
        if self.blocker(&relays).is_some() {
            return Ok(Verdict::Outdated);
        }
        if self.own_branch().is_some() || !may_have_moved || self.candidates.is_empty() {
            return Ok(Verdict::Holds);
        }
        Ok(match self.backlog().await? {
            Some(_) => Verdict::Outdated,
            None if relays.iter().any(fills_branches) => Verdict::HoldsForNow,
            None => Verdict::Holds,
        })
    }
}
