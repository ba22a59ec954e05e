//! One reading of an outbox: the queries for its figures, and their totals.

mod attribution;

use std::collections::BTreeMap;

pub use self::attribution::DelayedMove;
use super::backlog::Backlog;
use super::counts::{CountLimit, Recount, has_lower_bounds};
use super::destination::{DestinationReading, Undelivered};
use super::failures::{Effort, Failures};
use super::lag::{self, Lag, TableLag};
use super::retries::RetryMemory;
use crate::fan_out::{Table, Tables};
use crate::internal::backend::{self, Backend};
use crate::ops::merge;
use crate::ops::search::reader::Limits;
use crate::{Admin, Count, Error, Stats};

/// The statistics that the metrics, the dashboard and `status` present.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Reading {
    /// The totals of all tables.
    pub stats: Stats,
    /// The longest lag of any table.
    pub lag: Lag,
    /// The pending messages of all tables, without the scheduled ones.
    pub due: Backlog,
    /// The messages that are delayed on purpose, and not yet due.
    pub scheduled: Count,
    /// Why the lags cover only the ready messages.
    pub lag_error: Option<String>,
    /// The destinations by name. It has at least those of [`Stats::destinations`].
    pub destinations: BTreeMap<String, DestinationReading>,
    pub(super) tables: Vec<(Table, Stats)>,
    /// The names that the outbox only remembers.
    pub(super) unused: Vec<String>,
    /// The lag and the backlog of each of `tables`.
    measured: Vec<(TableLag, Backlog)>,
    /// `None` if every message was examined.
    limit: Option<CountLimit>,
    defined: Option<Vec<String>>,
}

impl Reading {
    /// Reads every table that is in use. Without a limit, it counts every message.
    ///
    /// `defined` lists the destinations in the relays' configuration, if the caller knows it. It tells a destination that was
    /// removed from one whose relay is down.
    ///
    /// # Errors
    /// The store's error.
    pub async fn load(
        tables: &Tables,
        limit: Option<CountLimit>,
        defined: Option<&[String]>,
    ) -> Result<Self, Error> {
        Self::sample(tables, limit, defined, &RetryMemory::default()).await
    }

    /// As [`load`](Self::load), for a caller that reads periodically.
    ///
    /// # Errors
    /// The store's error.
    pub async fn sample(
        tables: &Tables,
        limit: Option<CountLimit>,
        defined: Option<&[String]>,
        memory: &RetryMemory,
    ) -> Result<Self, Error> {
        let tables = tables.stats(limit.map(|limit| limit.cap)).await?;
        let mut reading = Self { tables, limit, defined: defined.map(<[_]>::to_vec), ..Self::default() };
        for (table, stats) in &mut reading.tables {
            let seen = lag::of_table(table, stats, limit.is_none(), memory).await;
            let mut seen = table.named(seen).unwrap_or_else(|error| {
                reading.lag_error = Some(error.to_string());
                TableLag::unexplained(Lag::after_error(stats), stats)
            });
            if let Some(limit) = limit {
                limit.complete(table, stats, &seen).await;
                seen.lag = seen.lag.max(Lag::of_ready(stats));
            }
            let due = Backlog::of(stats, &seen);
            reading.measured.push((seen, due));
        }

        reading.summarize();
        Ok(reading)
    }

    /// Measures [`due`](Self::due) beyond the cap. If that fails, it remains a lower bound.
    pub async fn measure_backlog(&mut self) {
        for ((table, _), (seen, due)) in self.tables.iter().zip(&mut self.measured) {
            let backend = table.backend().filter(|_| due.capped);
            let Some(indexes) = backend.as_deref().and_then(Backend::pending_indexes) else { continue };
            match Backlog::measure(indexes, seen).await {
                Ok(measured) => *due = measured,
                Err(error) => tracing::debug!(%error, "cannot measure the backlog"),
            }
        }
        self.summarize();
    }

    /// Whether every table has the indexes from which [`measure_backlog`](Self::measure_backlog) counts.
    pub fn can_measure_backlog(tables: &Tables) -> bool {
        backend::of_admin(tables.outbox()).is_some_and(|backend| backend.pending_indexes().is_some())
    }

    /// Whether a count has stopped at the cap.
    pub fn has_lower_bounds(&self) -> bool {
        has_lower_bounds(&self.stats)
    }

    /// Counts the tables again whose counts have stopped at the cap.
    ///
    /// # Errors
    /// The store's error.
    pub async fn recount(&self, limit: CountLimit) -> Result<Recount, Error> {
        let mut tables = BTreeMap::new();
        for ((table, stats), (seen, _)) in self.tables.iter().zip(&self.measured) {
            if has_lower_bounds(stats) {
                tables.insert(table.destination().map(str::to_owned), limit.repeat(table, seen).await?);
            }
        }
        Ok(Recount { limit, tables })
    }

    /// Replaces its lower bounds with the counts of a recount, which may be that of an earlier reading.
    pub fn apply(&mut self, recount: &Recount) {
        for ((table, stats), (seen, _)) in self.tables.iter_mut().zip(&mut self.measured) {
            let Some((again, delayed)) = recount.tables.get(&table.destination().map(str::to_owned)) else {
                continue;
            };
            for (own, other) in [
                (&mut stats.ready, again.ready),
                (&mut stats.waiting, again.waiting),
                (&mut stats.blocked, again.blocked),
                (&mut stats.dead, again.dead),
                (&mut seen.delayed, *delayed),
            ] {
                if own.capped && other.count >= own.count {
                    *own = other;
                }
            }
        }
        self.limit = Some(recount.limit);
        self.summarize();
    }

    /// Derives the totals and the destinations from the tables.
    fn summarize(&mut self) {
        let mut undelivered = Vec::new();
        self.scheduled = Count::default();
        for ((_, stats), (seen, due)) in self.tables.iter().zip(&self.measured) {
            let mut pending = stats.ready;
            merge::add(&mut pending, stats.waiting);
            merge::add(&mut self.scheduled, seen.delayed);
            undelivered.push(Undelivered {
                lag: seen.lag,
                pending,
                due: *due,
                scheduled: seen.delayed,
                dead: stats.dead,
            });
        }

        self.stats = merge::stats(self.tables.clone());
        if let Some(limit) = self.limit {
            limit.clamp(&mut self.stats);
        }
        self.lag = undelivered.iter().map(|it| it.lag).fold(Lag::default(), Lag::max);
        self.due = undelivered.iter().map(|it| it.due).fold(Backlog::default(), Backlog::plus);

        self.attribute(&undelivered);
    }

    /// See [`Admin::uncommitted_backlog`]. A reading with a limit can miss the transaction. An error gives `None`.
    pub async fn uncommitted(&self) -> Option<u64> {
        let admin = &*self.tables[0].0.admin;
        match self.limit {
            Some(_) => sample_uncommitted(admin).await,
            None => admin.uncommitted_backlog().await.ok().flatten(),
        }
    }

    /// Reads the failed messages.
    ///
    /// # Errors
    /// The store's error.
    pub async fn failures(&self) -> Result<Failures, Error> {
        let distant: Vec<_> = self.measured.iter().map(|(seen, _)| seen.distant.clone()).collect();
        // A failed message is overdue, so an outbox without lag needs no search.
        if self.lag.age.is_zero() {
            let is_partial = self.lag.capped || distant.iter().any(|it| it.is_partial);
            return Ok(Failures { groups: Vec::new(), is_partial });
        }

        let tables: Vec<_> = self.tables.iter().map(|(table, _)| table.clone()).collect();
        let effort =
            if self.limit.is_none() { Effort::Scan(Limits::UNTIMED) } else { Effort::Bounded(&distant) };
        Failures::summarize(&tables, effort).await
    }
}

/// As [`Admin::uncommitted_backlog`], but it reads the backlog only if a small sample has an uncommitted row.
pub(super) async fn sample_uncommitted(admin: &dyn Admin) -> Option<u64> {
    let backend = backend::of_admin(admin);
    if let Some(indexes) = backend.as_deref().and_then(Backend::pending_indexes)
        && !indexes.may_have_uncommitted().await.ok()?
    {
        return None;
    }
    admin.uncommitted_backlog().await.ok().flatten()
}
