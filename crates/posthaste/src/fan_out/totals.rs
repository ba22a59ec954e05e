//! The statistics, reports and purges of an outbox together with its branches.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use async_trait::async_trait;

use super::branches::Branches;
use super::names::{COPIER, MARKER_PREFIX, marked};
use crate::addition::Addition;
use crate::admin::{
    Action, Admin, Count, DeadSelection, Enqueued, Expiry, ListFilter, MessageDetails, MessageInfo,
    Migration, Mode, Purge, PurgeReport, Purged, ScanPage, ScanRequest, Stats, Target,
};
use crate::branching::{Branch, Transfer};
use crate::error::Error;
use crate::health::StoredReport;
use crate::id::MessageId;
use crate::support::FanOutSupport;

fn add(total: &mut Count, count: Count) {
    *total = Count { count: total.count + count.count, capped: total.capped || count.capped };
}

/// Adds a branch. A relay has the same id in all parts of an outbox, and the outbox stores the pauses.
fn add_branch(total: &mut Stats, name: &str, branch: Stats) {
    add(&mut total.ready, branch.ready);
    add(&mut total.waiting, branch.waiting);
    add(&mut total.blocked, branch.blocked);
    add(&mut total.dead, branch.dead);
    total.oldest_ready_age = total.oldest_ready_age.max(branch.oldest_ready_age);
    // The lanes of a branch that is empty and no longer served lack no relay.
    if branch.lanes_leased > 0 || branch.ready.count + branch.waiting.count > 0 {
        total.lanes_total += branch.lanes_total;
        total.lanes_leased += branch.lanes_leased;
    }
    for relay in branch.relays {
        match total.relays.iter_mut().find(|known| known.id == relay.id) {
            Some(known) => {
                known.lanes += relay.lanes;
                known.lease_left = known.lease_left.max(relay.lease_left);
                known.destinations.extend(relay.destinations);
            }
            None => total.relays.push(relay),
        }
    }
    if let Some(own) = branch.destinations.iter().find(|it| it.name == name)
        && let Some(known) = total.destinations.iter_mut().find(|it| it.name == name)
    {
        (known.relays, known.lanes) = (known.relays + own.relays, known.lanes + own.lanes);
    }
}

/// Adds a batch, and returns how much of `limit` is left.
fn add_purged(total: &mut PurgeReport, batch: PurgeReport, limit: usize) -> usize {
    total.purged.processed += batch.purged.processed;
    total.purged.dead += batch.purged.dead;
    total.locked += batch.locked;
    limit.saturating_sub(usize::try_from(total.purged.processed + total.purged.dead).unwrap_or(usize::MAX))
}

impl Branches {
    /// The outbox and its branches, in the order in which a message passes through them.
    fn with_source(&self, branches: Vec<Branch>) -> Vec<Arc<dyn Admin>> {
        [self.source.clone()].into_iter().chain(branches.into_iter().map(|branch| branch.admin)).collect()
    }

    async fn repair_dead(&self, action: Action, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        let mut total = 0;
        for admin in self.with_source(self.all().await?) {
            let mode = match mode {
                Mode::UpTo(limit) => Mode::UpTo(limit.saturating_sub(total)),
                Mode::DryRun => mode,
            };
            total += match action {
                Action::Redrive => admin.redrive(selection, mode).await?,
                _ => admin.discard(selection, mode).await?,
            };
        }
        Ok(total)
    }
}

#[async_trait]
impl Admin for Branches {
    /// Migrates only the outbox. [`Branches::create`] migrates a branch.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        self.source.migrate().await
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.source.pending_migrations().await
    }

    fn migration_sql(&self) -> Vec<Migration> {
        self.source.migration_sql()
    }

    async fn additions(&self) -> Result<Vec<Addition>, Error> {
        self.source.additions().await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        self.source.apply_addition(name).await
    }

    /// A message counts once for each destination that it has not reached, and `cap` applies to each branch.
    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        let mut total = self.source.stats(cap).await?;
        let markers = total.destinations.extract_if(.., |it| it.name.starts_with(MARKER_PREFIX));
        let paused: Vec<_> = markers.filter(|it| it.paused_for.is_some()).map(|it| it.name).collect();
        let names: Vec<_> = marked(&paused).into_iter().filter(|_| self.branching.is_some()).collect();
        if names.is_empty() {
            total.destinations.retain(|it| it.name != COPIER);
        }
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = Some(names);
        for (name, branch) in self.stats_by_branch(cap).await? {
            add_branch(&mut total, &name, branch);
        }
        Ok(total)
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        let Some(mut total) = self.source.count_processed(cap).await? else { return Ok(None) };
        for branch in self.recent().await? {
            add(&mut total, branch.admin.count_processed(cap).await?.unwrap_or_default());
        }
        Ok(Some(total))
    }

    /// Lists a message once for each branch that has it.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        let (mut messages, branches) = (self.source.list(filter).await?, self.all().await?);
        for branch in branches {
            messages.extend(branch.admin.list(filter).await?);
            messages.sort_by_key(|message| message.enqueued_at);
        }
        messages.truncate(filter.limit);
        Ok(messages)
    }

    /// Returns the first copy that it finds.
    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        if let Some(message) = self.source.show(id).await? {
            return Ok(Some(message));
        }
        for branch in self.all().await? {
            if let Some(mut message) = branch.admin.show(id).await? {
                message.headers.remove(Transfer::POSITION_HEADER);
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.repair_dead(Action::Redrive, selection, mode).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.repair_dead(Action::Discard, selection, mode).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        let mut total = PurgeReport::default();
        let mut limit = add_purged(&mut total, self.source.purge_with_report(purge).await?, purge.limit);
        for branch in self.cleanable().await? {
            if limit > 0 {
                let batch = branch.admin.purge_with_report(&Purge { limit, ..purge.clone() }).await;
                limit = add_purged(&mut total, batch.map_err(|error| branch.explain(&error))?, purge.limit);
            }
        }
        Ok(total)
    }

    async fn purge_expired(&self, expiry: &Expiry) -> Result<Option<PurgeReport>, Error> {
        let Some(batch) = self.source.purge_expired(expiry).await? else { return Ok(None) };
        let mut total = PurgeReport::default();
        let mut limit = add_purged(&mut total, batch, expiry.limit);
        for branch in self.cleanable().await? {
            if limit > 0 {
                let batch = branch.admin.purge_expired(&Expiry { limit, ..expiry.clone() }).await;
                let batch = batch.map_err(|error| branch.explain(&error))?;
                limit = add_purged(&mut total, batch.unwrap_or_default(), expiry.limit);
            }
        }
        Ok(Some(total))
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        if destination.starts_with(MARKER_PREFIX) {
            return Err(Error::invalid_input(format!(
                "{destination:?} is not a destination; omit {MARKER_PREFIX:?}"
            )));
        }
        self.source.set_paused(destination, paused).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        for admin in self.with_source(self.all().await?) {
            admin.end_backoff().await?;
        }
        Ok(())
    }

    async fn oldest_overdue_age(&self, rows: u32) -> Result<Option<Duration>, Error> {
        let mut oldest = None;
        for admin in self.with_source(self.recent().await?) {
            oldest = oldest.max(admin.oldest_overdue_age(rows).await?);
        }
        Ok(oldest)
    }

    async fn uncommitted_backlog(&self) -> Result<Option<u64>, Error> {
        self.source.uncommitted_backlog().await
    }

    async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        let mut reports = self.source.relay_reports().await?;
        for branch in self.recent().await? {
            for stored in branch.admin.relay_reports().await? {
                match reports.iter_mut().find(|known| known.relay == stored.relay) {
                    Some(known) => known.report.append(stored.report),
                    None => reports.push(stored),
                }
            }
        }
        Ok(reports)
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        Ok([self.source.warnings().await?, self.stranded().await.unwrap_or_default()].concat())
    }

    /// Scans only the outbox.
    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        self.source.scan_messages(request).await
    }

    /// Changes only the outbox.
    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        self.source.repair_messages(action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        self.source.count_enqueued(mark).await
    }

    fn branching(&self) -> Option<FanOutSupport> {
        self.source.branching()
    }
}
