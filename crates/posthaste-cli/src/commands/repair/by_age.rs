//! A purge that needs no list of messages, and skips locked rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use posthaste::fan_out::{Table, Tables};
use posthaste::ops::{Action, Filter, Operations, Repair, StateFilter, purge_shares};
use posthaste::{Admin, Error, Purge, PurgeReport};

use super::report::{Batches, Report};

/// The most rows that one transaction deletes.
const MAX_BATCH: usize = 10_000;
/// The most rows that are divided among the tables at once. Dividing scans each table, and takes memory for each row.
const MAX_ROUND: usize = 250_000;

pub(super) struct ByAge {
    tables: Tables,
    /// Its limit is what remains after the current round.
    purge: Purge,
    /// How many rows the current round still deletes from each table.
    shares: Vec<(Table, usize)>,
    /// The skipped rows, by the destination of their table.
    locked: BTreeMap<Option<String>, u64>,
    /// What the operator learns once a dead letter is deleted.
    warnings: Vec<String>,
}

impl ByAge {
    pub(super) async fn new(admin: Arc<dyn Admin>, purge: Purge) -> Self {
        let warnings = if purge.include_dead { freed_keys(admin.clone(), &purge).await } else { Vec::new() };
        Self { tables: Tables::new(admin), purge, shares: Vec::new(), locked: BTreeMap::new(), warnings }
    }

    fn left_in_round(&self) -> usize {
        self.shares.iter().map(|(_, share)| share).sum()
    }

    async fn begin_round(&mut self) -> Result<(), Error> {
        let limit = self.purge.limit.min(MAX_ROUND);
        self.shares = purge_shares(&self.tables, &Purge { limit, ..self.purge }).await?;

        let is_last = self.left_in_round() < limit;
        self.purge.limit = if is_last { 0 } else { self.purge.limit - limit };
        Ok(())
    }
}

/// Warnings about the parked keys that continue once the expired dead letters are gone. An error gives none.
async fn freed_keys(admin: Arc<dyn Admin>, purge: &Purge) -> Vec<String> {
    let mut dead = Filter::default();
    dead.state = Some(StateFilter::Dead);
    let mut repair = Repair::new(Action::Purge, dead);
    repair.older_than = Some(purge.older_than);
    repair.include_dead = true;
    repair.limit = Some(purge.limit.min(MAX_ROUND));

    Operations::new(admin).plan(&repair, |_| ()).await.map_or_default(|plan| plan.warnings())
}

#[async_trait(?Send)]
impl Batches for ByAge {
    fn count(&self) -> Option<u64> {
        None
    }

    fn is_done(&self) -> bool {
        self.purge.limit == 0 && self.left_in_round() == 0
    }

    async fn apply(&mut self, max_rows: usize, report: &mut Report<'_>) -> Result<u64, Error> {
        if self.left_in_round() == 0 {
            self.begin_round().await?;
        }
        let Some((table, share)) = self.shares.iter_mut().find(|(_, share)| *share > 0) else { return Ok(0) };

        let limit = max_rows.min(MAX_BATCH).min(*share);
        let batch = table.admin.purge_with_report(&Purge { limit, ..self.purge }).await;
        let PurgeReport { purged, locked, .. } = table.named(batch)?;
        let deleted = purged.processed + purged.dead;
        report.add(deleted, purged.dead);
        if purged.dead > 0 {
            self.warnings.drain(..).for_each(|warning| report.warn(warning));
        }

        // The count of each batch includes the rows that earlier batches skipped.
        self.locked.insert(table.destination().map(str::to_owned), locked);
        report.locked = self.locked.values().sum();

        if deleted < limit as u64 {
            *share = 0;
            self.purge.limit = 0;
        } else {
            *share -= limit;
        }
        Ok(deleted)
    }
}
