//! One reading of an outbox: its totals, and how far each destination is behind.
//!
//! A branch belongs to one destination. The outbox's own table does not record where its messages go, so it belongs to a
//! destination only if no other takes messages from it. Otherwise it is reported once under a pseudo-destination, and
//! counts toward the lag and backlog of every destination that may be waiting for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::backlog::Backlog;
use super::counts::{CountLimit, Recount, has_lower_bounds};
use super::failures::{Effort, Failures};
use super::lag::{self, Lag, TableLag};
use super::merge;
use super::retries::RetryMemory;
use super::scanner::Limits;
use crate::fan_out::{COPIER, Table, Tables, has_relay};
use crate::internal::backend::{self, Backend};
use crate::{Admin, Count, DEFAULT_DESTINATION, DestinationInfo, Error, Stats};

/// The pseudo-destination of a table from which several destinations take messages. No user can choose this name.
const SHARED: &str = "(shared)";
/// A message that is overdue for this long may be waiting for a destination that no relay serves.
const UNCLAIMED_AFTER: Duration = Duration::from_secs(1);
/// The move into the branches is behind if a message has been overdue in the outbox's own table for this long.
const MOVE_BEHIND_AFTER: Duration = Duration::from_secs(5);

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

/// The move of messages into the branches, while it is behind or paused.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct DelayedMove {
    /// How long an operator has paused it.
    pub paused_for: Option<Duration>,
    /// The ready messages in the outbox's own table.
    pub ready: Count,
    /// The lag of that table.
    pub lag: Lag,
}

/// What one destination has not received.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct DestinationReading {
    /// The statistics of its branch.
    pub branch: Option<Stats>,
    /// The lanes that live relays hold for it.
    pub lanes_leased: usize,
    /// The lanes that they should hold. It is 0 if the destination needs no relay.
    pub lanes_needed: usize,
    takes_new_messages: bool,
    own: Undelivered,
    /// The messages that may be for this destination or for another.
    shared: Undelivered,
}

#[derive(Debug, Clone, Copy, Default)]
struct Undelivered {
    lag: Lag,
    pending: Count,
    due: Backlog,
    scheduled: Count,
    dead: Count,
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

        let defined = self.defined.clone();
        self.destinations.clear();
        self.list_destinations(&undelivered, defined.as_deref());
        self.assign_own_table(undelivered[0]);
        self.find_unused(defined.as_deref());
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

    /// Decides which names are no longer used. It changes no count. `defined` is as for [`load`](Self::load).
    pub fn find_unused(&mut self, defined: Option<&[String]>) {
        let has_named = self.real_destinations().any(|(name, _)| name != DEFAULT_DESTINATION);
        let is_used = |name: &String, destination: &DestinationReading| {
            let is_served_or_paused =
                self.info(name).is_some_and(|it| it.relays > 0 || it.paused_for.is_some());
            let has_messages = destination.own.pending.count + destination.own.dead.count > 0;
            let is_replaced = name == DEFAULT_DESTINATION && has_named;
            let expects_messages = match defined {
                Some(defined) => defined.contains(name),
                None => destination.takes_new_messages && !is_replaced,
            };
            is_served_or_paused || has_messages || expects_messages
        };

        let unused = self.real_destinations().filter(|(name, destination)| !is_used(name, destination));
        self.unused = unused.map(|(name, _)| name.clone()).collect();
    }

    /// The destinations to show to a person, which excludes pseudo-destinations and unused names.
    pub fn listed(&self) -> impl Iterator<Item = (&String, &DestinationReading)> {
        self.real_destinations().filter(|(name, _)| !self.unused.contains(name))
    }

    /// The move into the branches, if it needs attention.
    pub fn delayed_move(&self) -> Option<DelayedMove> {
        let step = self.destinations.get(COPIER)?;
        let info = self.info(COPIER);
        let paused_for = info.and_then(|it| it.paused_for);
        let ready = self.tables[0].1.ready;

        let lacks_relay = step.takes_new_messages && ready.count > 0 && info.is_none_or(|it| it.relays == 0);
        // Shared lag is no evidence, because it may come from a destination without a branch.
        let is_behind = lacks_relay || step.own.lag.age >= MOVE_BEHIND_AFTER;
        (is_behind || paused_for.is_some()).then(|| DelayedMove { paused_for, ready, lag: step.lag() })
    }

    /// What the outbox has recorded about a destination. It has no record until a relay has served it.
    pub fn info(&self, name: &str) -> Option<&DestinationInfo> {
        self.stats.destinations.iter().find(|info| info.name == name)
    }

    fn real_destinations(&self) -> impl Iterator<Item = (&String, &DestinationReading)> {
        self.destinations.iter().filter(|(name, _)| ![COPIER, SHARED].contains(&name.as_str()))
    }

    /// Lists the destinations with their lanes and the messages in their branches.
    fn list_destinations(&mut self, undelivered: &[Undelivered], defined: Option<&[String]>) {
        for info in &self.stats.destinations {
            self.destinations.entry(info.name.clone()).or_default().lanes_leased = info.lanes;
        }
        for name in self.recipients(undelivered[0].lag.age, defined) {
            let destination = self.destinations.entry(name).or_default();
            destination.takes_new_messages = true;
            destination.lanes_needed = self.tables[0].1.lanes_total;
        }
        for ((table, stats), own) in self.tables.iter().zip(undelivered) {
            let Some(name) = table.destination() else { continue };
            let destination = self.destinations.entry(name.to_owned()).or_default();
            destination.branch = Some(stats.clone());
            destination.own = *own;
            if destination.takes_new_messages || own.pending.count > 0 {
                destination.lanes_needed = stats.lanes_total;
            }
        }
    }

    /// The destinations that a message in the outbox's own table can be waiting for. At least one of them has no branch.
    fn recipients(&self, own_lag: Duration, defined: Option<&[String]>) -> BTreeSet<String> {
        let known = || self.stats.destinations.iter();
        let mut names: BTreeSet<_> = known().filter(|it| it.relays > 0).map(|it| it.name.clone()).collect();
        // A relay for the default destination takes every message.
        if names.contains(DEFAULT_DESTINATION) {
            return names;
        }

        let has_relay = has_relay(&self.stats);
        let has_unclaimed = own_lag >= UNCLAIMED_AFTER;
        if let Some(defined) = defined {
            names.extend(defined.iter().cloned());
        } else if !has_relay || has_unclaimed {
            names.extend(known().map(|it| it.name.clone()));
        }
        // No route leads to the default destination.
        if has_relay || self.tables.len() > 1 {
            names.remove(DEFAULT_DESTINATION);
        }

        if self.tables.iter().filter_map(|(table, _)| table.destination()).any(|name| names.contains(name)) {
            names.insert(COPIER.to_owned());
        }
        if names.is_empty() {
            names.insert(DEFAULT_DESTINATION.to_owned());
        }
        names
    }

    /// Gives the messages in the outbox's own table to one destination, and shares them with the other recipients.
    fn assign_own_table(&mut self, table: Undelivered) {
        let readers = self.destinations.iter().filter(|(_, it)| it.takes_new_messages && it.branch.is_none());
        let readers: Vec<_> = readers.map(|(name, _)| name.clone()).collect();
        let owner = if let [only] = &readers[..] { only.as_str() } else { SHARED };
        // The move into the branches dead-letters nothing.
        let publishers: Vec<_> = readers.iter().map(String::as_str).filter(|name| *name != COPIER).collect();
        let owner_of_dead = if let [only] = publishers[..] { only } else { owner };

        self.destinations.entry(owner.to_owned()).or_default().takes_new_messages = true;
        for (name, destination) in self.destinations.iter_mut().filter(|(_, it)| it.takes_new_messages) {
            let part = if name == owner { &mut destination.own } else { &mut destination.shared };
            *part = Undelivered { dead: part.dead, ..table };
            if name == owner_of_dead {
                destination.own.dead = table.dead;
            } else if publishers.contains(&name.as_str()) {
                destination.shared.dead = table.dead;
            }
        }
    }
}

impl DestinationReading {
    /// How long the oldest message that it may be waiting for has been overdue.
    pub fn lag(&self) -> Lag {
        self.own.lag.max(self.shared.lag)
    }

    /// Whether the lag is that of a message that may be for another destination.
    pub fn is_lag_shared(&self) -> bool {
        self.shared.lag.age > self.own.lag.age
    }

    /// The pending messages that it may be waiting for.
    pub fn backlog(&self) -> Count {
        let mut backlog = self.own.pending;
        merge::add(&mut backlog, self.shared.pending);
        backlog
    }

    /// The part of [`backlog`](Self::backlog) that is not scheduled for later.
    pub fn due(&self) -> Backlog {
        self.own.due.plus(self.shared.due)
    }

    /// Whether those include messages that may be for another destination.
    pub fn is_due_shared(&self) -> bool {
        self.shared.due.count > 0
    }

    /// The part of [`backlog`](Self::backlog) that is delayed on purpose, and not yet due.
    pub fn scheduled(&self) -> Count {
        let mut scheduled = self.own.scheduled;
        merge::add(&mut scheduled, self.shared.scheduled);
        scheduled
    }

    /// Whether those include messages that may be for another destination.
    pub fn is_scheduled_shared(&self) -> bool {
        self.shared.scheduled.count > 0
    }

    /// Whether the backlog includes messages that may be for another destination.
    pub fn is_backlog_shared(&self) -> bool {
        self.shared.pending.count > 0
    }

    /// Its dead letters, or `None` if they cannot be told from those of other destinations.
    pub fn dead(&self) -> Option<Count> {
        (self.shared.dead.count == 0).then_some(self.own.dead)
    }

    /// Whether it gets no more messages and has none left.
    pub fn is_gone(&self) -> bool {
        !self.takes_new_messages && self.own.pending.count + self.own.dead.count == 0
    }

    /// Whether some of its lanes need a relay and have none.
    pub fn lacks_lanes(&self) -> bool {
        self.lanes_leased < self.lanes_needed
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
