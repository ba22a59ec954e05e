//! What the parts of a relay assume about the branches and the other relays of their outbox.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::single::{Mode, Single, Verdict};
use crate::error::Error;
use crate::fan_out::{marked, mover_id};
use crate::store::RelayId;

/// The state of the outbox for which a relay's parts were built. They are built again when it no longer holds.
#[derive(Default)]
pub(super) struct Premise {
    /// The destinations that had a branch.
    marked: BTreeSet<String>,
    single: Option<(Single, Mode)>,
    is_outdated: AtomicBool,
    /// How often the relay has got a lease after it had none. Other relays do not wait for it in such a gap.
    gaps: AtomicU64,
    /// How many of the gaps a later check has covered.
    verified_gaps: AtomicU64,
}

impl Premise {
    pub(super) fn new(marked: BTreeSet<String>, single: Option<(Single, Mode)>) -> Self {
        Self { marked, single, ..Self::default() }
    }

    pub(super) fn marked(&self) -> &BTreeSet<String> {
        &self.marked
    }

    /// The mode of a relay without routes, if the outbox has branches.
    pub(super) fn mode(&self) -> Option<Mode> {
        self.single.as_ref().map(|(_, mode)| *mode)
    }

    /// The branch into which a relay without routes moves every message, if it does.
    pub(super) fn only_branch(&self) -> Option<&str> {
        let (single, mode) = self.single.as_ref()?;
        single.own_branch().filter(|_| *mode == Mode::ThroughBranch)
    }

    /// A new id for the relay.
    pub(super) fn relay_id(&self) -> RelayId {
        self.only_branch().map_or_else(RelayId::random, mover_id)
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::SeqCst)
    }

    /// Records that the relay has a lease after it had none.
    pub(super) fn end_gap(&self) {
        self.gaps.fetch_add(1, Ordering::SeqCst);
    }

    /// Whether another relay may have moved messages that precede those in the outbox.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.verified_gaps.load(Ordering::SeqCst) < self.gaps.load(Ordering::SeqCst)
    }

    /// Reads and returns the paused destinations, and checks the premise.
    pub(super) async fn verify(
        &self,
        read_paused: impl Future<Output = Result<Vec<String>, Error>>,
    ) -> Result<Vec<String>, Error> {
        let gaps = self.gaps.load(Ordering::SeqCst);
        let paused = read_paused.await?;
        let verdict = match &self.single {
            _ if marked(&paused) != self.marked => Verdict::Outdated,
            Some((single, mode)) => single.verify(*mode, self.is_in_doubt()).await?,
            None => Verdict::Holds,
        };
        match verdict {
            Verdict::Holds => _ = self.verified_gaps.fetch_max(gaps, Ordering::SeqCst),
            Verdict::HoldsForNow => {}
            Verdict::Outdated => self.is_outdated.store(true, Ordering::SeqCst),
        }
        Ok(paused)
    }
}
