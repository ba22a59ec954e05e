//! Creates, lists and removes the branches of an outbox.

use std::fmt;
use std::sync::{Arc, Mutex, Once, PoisonError};

use super::directory::{Directory, Identity};
use super::names::{marked, marker};
use crate::admin::{Admin, Migration, Stats, unsupported};
use crate::branching::{Branch, Branching, Transfer};
use crate::error::{Error, ErrorKind};
use crate::id::MessageId;
use crate::record::{Lane, Position};
use crate::store::{Outcome, RecordRef, RelayId, SettleRequest, Settlement};
use crate::support::FanOutSupport;

/// An outbox together with its branches.
///
/// It is also an [`Admin`] whose statistics, reports and purges cover all of them. The store's own cover only the messages
/// that have not been moved to a branch, and list the records of fan-out as destinations whose names begin with `branch:`.
#[non_exhaustive]
pub struct Branches {
    pub(super) source: Arc<dyn Admin>,
    pub(super) branching: Option<Arc<dyn Branching>>,
    /// The branches that the last statistics named. The calls that usually follow them then need no query of their own.
    pub(super) known: Mutex<Option<Vec<String>>>,
    warning: Once,
}

impl Branches {
    /// The branches of a store's outbox.
    pub fn new(admin: Arc<dyn Admin>) -> Self {
        let branching = admin.branching().map(FanOutSupport::store);
        let source = branching.clone().map_or(admin, |store| store as Arc<dyn Admin>);
        Self { source, branching, known: Mutex::default(), warning: Once::new() }
    }

    /// The outbox without its branches.
    pub fn outbox(&self) -> &dyn Admin {
        &*self.source
    }

    /// Creates or upgrades the tables of a destination's branch. The first relay that needs the branch puts it into use.
    ///
    /// # Errors
    /// As [`Admin::migrate`], or [`ErrorKind::NotMigrated`] if the outbox does not exist.
    pub async fn create(&self, destination: &str) -> Result<Vec<Migration>, Error> {
        self.list().await?;
        self.open(destination)?.admin.migrate().await
    }

    /// The destinations whose branch is in use, sorted by name.
    ///
    /// # Errors
    /// The store's error.
    pub async fn list(&self) -> Result<Vec<String>, Error> {
        let Some(branching) = &self.branching else { return Ok(Vec::new()) };
        Ok(marked(&branching.paused().await?).into_iter().collect())
    }

    /// The branch of a destination. Its tables need not exist.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the store does not support fan-out.
    pub fn open(&self, destination: &str) -> Result<Branch, Error> {
        self.support()?.branch(destination)
    }

    fn support(&self) -> Result<&dyn Branching, Error> {
        self.branching.as_deref().ok_or_else(|| unsupported("fan-out"))
    }

    /// Checks that a relay of this user could fill and publish a destination's branch. It changes nothing.
    ///
    /// # Errors
    /// [`ErrorKind::NotMigrated`] or [`ErrorKind::PermissionDenied`] with the fix, or the store's error.
    pub async fn check(&self, destination: &str) -> Result<(), Error> {
        let branch = self.open(destination)?;
        let statements = async {
            if !branch.admin.pending_migrations().await?.is_empty() {
                return Err(Error::new(ErrorKind::NotMigrated, "migrations are pending"));
            }
            let (relay, id) = (RelayId::random(), MessageId::generate());
            let record = RecordRef { id, position: Position::from_sequence(0), lane: Lane(0), token: 0 };
            let settlements = vec![Settlement { record, outcome: Outcome::Processed }];
            branch.store.settle(&SettleRequest { relay, delete_processed: false, settlements }).await?;
            branch.store.paused().await?;
            branch.store.leave(relay).await?;
            let copies = [(destination.to_owned(), Vec::new())].into();
            self.support()?.transfer(&Transfer { records: Vec::new(), copies }).await.map(drop)
        };
        statements.await.map_err(|error| branch.explain(&error))
    }

    /// The statistics of each branch that is in use, as [`Admin::stats`] counts them.
    ///
    /// # Errors
    /// The store's error.
    pub async fn stats_by_branch(&self, cap: Option<u64>) -> Result<Vec<(String, Stats)>, Error> {
        let mut all = Vec::new();
        for branch in self.recent().await? {
            let stats = branch.admin.stats(cap).await.map_err(|error| branch.explain(&error))?;
            all.push((branch.destination, stats));
        }
        Ok(all)
    }

    /// Takes a branch out of use, so that relays publish to its destination directly again. Its tables stay, and retention no longer
    /// covers them. Returns `false` if it was not in use.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if a relay is running, or the branch has pending or dead messages.
    pub async fn remove(&self, destination: &str) -> Result<bool, Error> {
        if !self.list().await?.iter().any(|name| name == destination) {
            return Ok(false);
        }
        let refuse =
            |why: String| Error::invalid_input(format!("the branch of {destination} stays in use: {why}"));
        let relays = self.source.stats(Some(0)).await?.relays;
        if let Some(relay) = relays.iter().find(|relay| relay.lease_left.is_some()) {
            return Err(refuse(format!(
                "the relay {} is running; stop the relays of this outbox first",
                relay.name
            )));
        }
        let branch = self.open(destination)?;
        // If its table is gone, nothing is left to lose.
        if !branch.admin.pending_migrations().await?.iter().any(|migration| migration.version == 1) {
            let Stats { ready, waiting, dead, .. } = branch.admin.stats(Some(1)).await?;
            if ready.count + waiting.count + dead.count > 0 {
                return Err(refuse(format!(
                    "it has pending or dead messages; deliver them, or run `posthaste cancel --destination {destination}` \
                     and `posthaste discard --destination {destination}`"
                )));
            }
        }
        self.source.set_paused(&marker(destination), false).await
    }

    /// Finds the destination of a relay without routes, as that relay does from its publisher's address and name.
    #[doc(hidden)]
    pub async fn identify_publisher(
        &self,
        address: Option<&str>,
        name: Option<&str>,
    ) -> Result<Identity, Error> {
        Directory::new(&self.source.stats(Some(0)).await?).identify(address, name)
    }

    /// Describes each branch with pending messages that the running relays leave alone.
    pub(super) async fn stranded(&self) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();
        for (name, stats) in self.stats_by_branch(Some(1)).await? {
            if stranded_count(&stats) > 0 && has_relay(&self.source.stats(Some(0)).await?) {
                let fix = stranded_fix(&name);
                warnings.push(format!("messages wait in the branch of {name}, which no relay serves; {fix}"));
            }
        }
        Ok(warnings)
    }

    /// The branches that are in use.
    pub(crate) async fn all(&self) -> Result<Vec<Branch>, Error> {
        self.list().await?.iter().map(|name| self.open(name)).collect()
    }

    /// The branches that were in use at the last statistics, or else those that are now.
    pub(crate) async fn recent(&self) -> Result<Vec<Branch>, Error> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match known {
            Some(names) => names.iter().map(|name| self.open(name)).collect(),
            None => self.all().await,
        }
    }

    /// The branches to clean. A user that may only clean the outbox cannot list them.
    pub(super) async fn cleanable(&self) -> Result<Vec<Branch>, Error> {
        match self.all().await {
            Err(error) if error.kind() == ErrorKind::NotMigrated => Ok(Vec::new()),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                self.warning.call_once(|| {
                    tracing::warn!(
                        "if the outbox has branches, they are not cleaned; grant this user SELECT on the outbox's table of \
                         destinations, such as outbox_destination"
                    );
                });
                Ok(Vec::new())
            }
            result => result,
        }
    }
}

fn has_relay(stats: &Stats) -> bool {
    stats.relays.iter().any(|relay| relay.lease_left.is_some())
}

/// The pending messages of a branch, unless a relay serves it.
pub(crate) fn stranded_count(branch: &Stats) -> u64 {
    if has_relay(branch) { 0 } else { branch.ready.count + branch.waiting.count }
}

/// What to do about the messages in a branch that no relay serves.
pub fn stranded_fix(destination: &str) -> String {
    format!(
        "define {destination} beside the relay's other destinations (with `branch = true` if no route names it), or run \
         `posthaste cancel --destination {destination}`"
    )
}

impl fmt::Debug for Branches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Branches").finish_non_exhaustive()
    }
}
