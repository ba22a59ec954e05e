//! The administrative interface of a whole outbox.

use std::time::Duration;

use async_trait::async_trait;

use super::merge;
use super::repair::shares::purge_shares;
use crate::addition::Addition;
use crate::admin::{
    Action, Admin, Count, DeadSelection, Enqueued, Expiry, ListFilter, MessageDetails, MessageInfo,
    Migration, Mode, Purge, PurgeReport, Purged, ScanPage, ScanRequest, Stats, Target,
};
use crate::error::Error;
use crate::fan_out::{Branches, MARKER_PREFIX, Tables};
use crate::health::StoredReport;
use crate::id::MessageId;
use crate::support::FanOutSupport;

/// Adds a batch, and returns the number of its messages.
fn add_purged(total: &mut PurgeReport, batch: PurgeReport) -> usize {
    total.purged.processed += batch.purged.processed;
    total.purged.dead += batch.purged.dead;
    total.locked += batch.locked;
    usize::try_from(batch.purged.processed + batch.purged.dead).unwrap_or(usize::MAX)
}

async fn repair_dead(
    tables: &Tables,
    action: Action,
    selection: &DeadSelection,
    mode: Mode,
) -> Result<u64, Error> {
    let mut total = 0;
    for table in tables.readable().await? {
        let mode = match mode {
            Mode::UpTo(limit) => Mode::UpTo(limit.saturating_sub(total)),
            Mode::DryRun => mode,
        };
        total += table.named(match action {
            _ if !table.is_in_use() => Ok(0),
            Action::Redrive => table.admin.redrive(selection, mode).await,
            _ => table.admin.discard(selection, mode).await,
        })?;
    }
    Ok(total)
}

#[async_trait]
impl Admin for Branches {
    /// Migrates only the outbox. [`Branches::create`] migrates a branch.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        self.outbox().migrate().await
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.outbox().pending_migrations().await
    }

    fn migration_sql(&self) -> Vec<Migration> {
        self.outbox().migration_sql()
    }

    /// An addition counts as applied once every table has it.
    async fn additions(&self) -> Result<Vec<Addition>, Error> {
        let mut additions = self.outbox().additions().await?;
        if !additions.iter().any(|addition| addition.applied) {
            return Ok(additions);
        }
        for table in self.tables().readable().await?.iter().skip(1) {
            let missing = table.named(table.missing_additions(self.outbox()).await)?;
            for addition in &mut additions {
                addition.applied &= !missing.contains(&addition.name);
            }
        }
        Ok(additions)
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        let mut has_changed = self.outbox().apply_addition(name).await?;
        for table in self.tables().readable().await?.iter().skip(1).filter(|table| table.takes(name)) {
            has_changed |= table.named(table.admin.apply_addition(name).await)?;
        }
        Ok(has_changed)
    }

    /// A message counts once for each destination that it has not reached, and `cap` applies to each branch.
    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        Ok(merge::stats(self.tables().stats(cap).await?))
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        let mut total = Count::default();
        for table in self.tables().recent().await? {
            let Some(count) = table.named(table.admin.count_processed(cap).await)? else { return Ok(None) };
            merge::add(&mut total, count);
        }
        Ok(Some(total))
    }

    /// Lists a message once for each branch that has it.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        let mut lists = Vec::new();
        for table in self.tables().readable().await? {
            lists.push(table.named(table.admin.list(filter).await)?);
        }
        let ages: Vec<_> = lists.iter().map(|list| list.iter().map(merge::age).collect()).collect();
        Ok(merge::by_age(&ages, false)
            .take(filter.limit)
            .map(|(list, index)| lists[list][index].clone())
            .collect())
    }

    /// Returns the first copy that it finds.
    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        for table in self.tables().readable().await? {
            if let Some(message) = table.show(id).await? {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        repair_dead(self.tables(), Action::Redrive, selection, mode).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        repair_dead(self.tables(), Action::Discard, selection, mode).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    /// Deletes the oldest messages of all tables, as a [`Plan`](crate::ops::Plan) with the same total limit would.
    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        let mut total = PurgeReport::default();
        let mut left = purge.limit;
        for (table, share) in purge_shares(self.tables(), purge).await? {
            let limit = share.min(left);
            if limit > 0 {
                let batch =
                    table.named(table.admin.purge_with_report(&Purge { limit, ..purge.clone() }).await)?;
                left = left.saturating_sub(add_purged(&mut total, batch));
            }
        }
        Ok(total)
    }

    async fn purge_expired(&self, expiry: &Expiry) -> Result<Option<PurgeReport>, Error> {
        let mut total = None;
        let mut limit = expiry.limit;
        for table in self.tables().all().await? {
            let Some(batch) = table.purge_expired(&Expiry { limit, ..expiry.clone() }).await? else { break };
            limit = limit.saturating_sub(add_purged(total.get_or_insert_default(), batch));
            if limit == 0 {
                break;
            }
        }
        Ok(total)
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        if destination.starts_with(MARKER_PREFIX) {
            return Err(Error::invalid_input(format!(
                "{destination:?} is not a destination; omit {MARKER_PREFIX:?}"
            )));
        }
        self.outbox().set_paused(destination, paused).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        for table in self.tables().readable().await?.iter().filter(|table| table.is_in_use()) {
            table.named(table.admin.end_backoff().await)?;
        }
        Ok(())
    }

    async fn oldest_overdue_age(&self, rows: u32) -> Result<Option<Duration>, Error> {
        let mut oldest = None;
        for table in self.tables().recent().await? {
            oldest = oldest.max(table.named(table.admin.oldest_overdue_age(rows).await)?);
        }
        Ok(oldest)
    }

    async fn uncommitted_backlog(&self) -> Result<Option<u64>, Error> {
        self.outbox().uncommitted_backlog().await
    }

    async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        let mut reports = Vec::new();
        for table in self.tables().recent().await? {
            merge::add_reports(&mut reports, table.named(table.admin.relay_reports().await)?);
        }
        Ok(reports)
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        Ok([
            self.tables().warnings().await?,
            self.stranded().await.unwrap_or_default(),
            self.tables().omissions(),
        ]
        .concat())
    }

    /// Scans only the outbox.
    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        self.outbox().scan_messages(request).await
    }

    /// Changes only the outbox.
    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        self.outbox().repair_messages(action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        self.outbox().count_enqueued(mark).await
    }

    fn branching(&self) -> Option<FanOutSupport> {
        self.outbox().branching()
    }
}
