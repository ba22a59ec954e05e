//! Finds the tables that make up an outbox.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError};

use super::names::{COPIER, MARKER_PREFIX, marked, marker, recorded_destination};
use super::table::Table;
use crate::admin::{Admin, Stats};
use crate::branching::Branching;
use crate::error::{Error, ErrorKind};
use crate::support::FanOutSupport;

/// The message tables of one outbox, as its database has them. Every administrative action gets its tables from here.
///
/// Each list begins with the outbox's own table, and continues with the branches by destination. A message moves in that
/// direction, so reading the tables in order misses none. A plain outbox has a list of one.
///
/// **Audience:** Posthaste's own crates.
pub struct Tables {
    outbox: Arc<dyn Admin>,
    branching: Option<Arc<dyn Branching>>,
    /// The tables at the last statistics. The calls that usually follow them then need no query of their own.
    recent: Mutex<Option<Vec<Table>>>,
    /// Whether the last search of the catalog found no branch.
    was_plain: AtomicBool,
    warning: Once,
}

impl Tables {
    /// The tables of a store's outbox. It does no I/O.
    pub fn new(admin: Arc<dyn Admin>) -> Self {
        let branching = admin.branching().map(FanOutSupport::store);
        let outbox = branching.clone().map_or(admin, |store| store as Arc<dyn Admin>);
        Self {
            outbox,
            branching,
            recent: Mutex::default(),
            was_plain: AtomicBool::new(false),
            warning: Once::new(),
        }
    }

    /// The outbox's own table.
    pub(crate) fn outbox(&self) -> &dyn Admin {
        &*self.outbox
    }

    pub(crate) fn branching(&self) -> Option<&dyn Branching> {
        self.branching.as_deref()
    }

    /// Every table that exists or that relays use. It reads no branch, and works for a user with few privileges.
    ///
    /// # Errors
    /// The store's error.
    pub async fn all(&self) -> Result<Vec<Table>, Error> {
        let marked = match self.marked().await {
            Err(error) if error.kind() == ErrorKind::NotMigrated => BTreeSet::new(),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                self.warning.call_once(|| {
                    tracing::warn!(
                        "if the outbox has branches, some may be missed; grant this user SELECT on the outbox's table of \
                         destinations, such as outbox_destination"
                    );
                });
                BTreeSet::new()
            }
            result => result?,
        };
        self.open(&marked, &self.existing().await?)
    }

    /// The tables in which to look for messages. It leaves out an unused branch that this user cannot read.
    ///
    /// # Errors
    /// The store's error.
    pub async fn readable(&self) -> Result<Vec<Table>, Error> {
        inspect(self.all().await?).await
    }

    /// The [readable](Self::readable) tables at the last statistics, or else now.
    ///
    /// # Errors
    /// The store's error.
    pub async fn recent(&self) -> Result<Vec<Table>, Error> {
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match recent {
            Some(tables) => Ok(tables),
            None => self.readable().await,
        }
    }

    /// The statistics of each table that is in use. Those of the outbox's own table list only real destinations, and the
    /// move into the branches.
    ///
    /// # Errors
    /// The store's error.
    pub async fn stats(&self, cap: Option<u64>) -> Result<Vec<(Table, Stats)>, Error> {
        let mut own = self.outbox.stats(cap).await?;
        let records: Vec<_> =
            own.destinations.extract_if(.., |it| it.name.starts_with(MARKER_PREFIX)).collect();
        // A relay records a branch before it fills it, so the samples of a plain outbox need not search the catalog.
        let is_plain = records.is_empty() && self.was_plain.load(Ordering::Relaxed);
        let existing = if is_plain { BTreeSet::new() } else { self.existing().await? };
        let paused: Vec<_> =
            records.into_iter().filter(|it| it.paused_for.is_some()).map(|it| it.name).collect();
        let mut tables = inspect(self.open(&marked(&paused), &existing)?).await?;
        *self.recent.lock().unwrap_or_else(PoisonError::into_inner) = Some(tables.clone());

        tables.retain(Table::is_in_use);
        if tables.len() == 1 {
            own.destinations.retain(|it| it.name != COPIER);
        }
        let mut all = vec![(tables.remove(0), own)];
        for table in tables {
            let stats = table.named(table.admin.stats(cap).await)?;
            all.push((table, stats));
        }
        Ok(all)
    }

    /// The warnings of every table, each once.
    ///
    /// # Errors
    /// The error of the outbox's own table.
    pub async fn warnings(&self) -> Result<Vec<String>, Error> {
        let mut warnings = self.outbox.warnings().await?;
        for table in self.recent().await.unwrap_or_default().iter().skip(1) {
            for warning in table.admin.warnings().await.unwrap_or_default() {
                if !warnings.contains(&warning) {
                    warnings.push(warning);
                }
            }
        }
        Ok(warnings)
    }

    /// Marks each branch again that is in use but has lost its marker, as when an operator has cleared all pauses.
    pub(crate) async fn restore_markers(&self) -> Result<(), Error> {
        let existing = self.existing().await?;
        let Some(outbox) = self.branching().filter(|_| !existing.is_empty()) else { return Ok(()) };
        let unmarked = &existing - &self.marked().await?;
        let tables = inspect(self.open(&BTreeSet::new(), &unmarked)?).await?;
        for name in tables.iter().filter(|table| table.is_in_use()).filter_map(Table::destination) {
            // A branch that the outbox has never heard of is left from an earlier outbox of the same name.
            let known = outbox.stats(Some(0)).await?.destinations;
            if known.iter().any(|it| recorded_destination(&it.name) == name) {
                tracing::warn!("the branch of {name} is in use, but its record was cleared; restoring it");
                record(outbox, name, &marker(name), true).await?;
            }
        }
        Ok(())
    }

    /// The destinations whose branch relays use.
    async fn marked(&self) -> Result<BTreeSet<String>, Error> {
        let Some(branching) = &self.branching else { return Ok(BTreeSet::new()) };
        Ok(marked(&branching.paused().await?))
    }

    /// The destinations whose branch is in the catalog.
    async fn existing(&self) -> Result<BTreeSet<String>, Error> {
        let Some(branching) = &self.branching else { return Ok(BTreeSet::new()) };
        let existing = if let Some(existing) = branching.posthaste_existing_branches().await? {
            existing
        } else {
            let known = branching.stats(Some(0)).await?.destinations;
            marked(&known.into_iter().map(|it| it.name).collect::<Vec<_>>())
        };
        self.was_plain.store(existing.is_empty(), Ordering::Relaxed);
        Ok(existing)
    }

    fn open(&self, marked: &BTreeSet<String>, existing: &BTreeSet<String>) -> Result<Vec<Table>, Error> {
        let mut tables = vec![Table::of_outbox(self.outbox.clone())];
        if let Some(branching) = &self.branching {
            for name in marked.union(existing) {
                tables.push(Table::of_branch(branching.branch(name)?, marked.contains(name)));
            }
        }
        Ok(tables)
    }
}

async fn inspect(tables: Vec<Table>) -> Result<Vec<Table>, Error> {
    let mut readable = Vec::new();
    for table in tables {
        readable.extend(table.inspected().await?);
    }
    Ok(readable)
}

/// Registers a destination and a pseudo-destination that describes it.
pub(crate) async fn record(
    outbox: &dyn Branching,
    destination: &str,
    entry: &str,
    is_paused: bool,
) -> Result<(), Error> {
    outbox.register(&[destination.to_owned(), entry.to_owned()]).await?;
    match outbox.set_paused(entry, is_paused).await {
        // A name stays unknown if another relay has taken its number at the same moment.
        Err(error) if error.kind() == ErrorKind::InvalidInput => {
            Err(Error::new(ErrorKind::Conflict, "another relay is registering a destination"))
        }
        result => result.map(drop),
    }
}

impl fmt::Debug for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tables").finish_non_exhaustive()
    }
}
