//! Search, explain and repair messages, on any store and while relays are running.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//!
//! use posthaste::ops::{Action, Cause, Filter, Operations, Repair};
//! use posthaste::{MemoryStore, Message};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), posthaste::Error> {
//! let store = MemoryStore::new(4);
//! let mut transaction = store.begin();
//! let id = transaction.enqueue(&Message::new("order.expired").delay(Duration::from_secs(86_400)))?.id();
//! transaction.commit();
//!
//! let operations = Operations::new(Arc::new(store));
//! let explanation = operations.explain(id).await?.expect("the message exists");
//! assert_eq!(explanation.findings[0].cause, Cause::Delayed);
//!
//! let mut plan = operations.plan(&Repair::new(Action::Retry, Filter::by_ids([id])), |_| {}).await?;
//! assert_eq!(plan.apply_all().await?, 1);
//! # Ok(())
//! # }
//! ```

mod action;
mod command;
mod counter;
mod counts;
mod entry;
mod explain;
mod filter;
mod finding;
mod health;
mod plan;
mod ranking;
mod scanner;
mod search;
pub mod store;
mod time;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub use self::action::{Action, Repair};
pub use self::command::{format_aggregate, parse_aggregate, shell_quote};
pub use self::counter::EnqueueCounter;
#[doc(hidden)]
pub use self::counts::capped_stats;
pub use self::entry::{CANCELLED, Entry};
pub use self::explain::Explanation;
pub use self::filter::{Filter, StateFilter};
pub use self::finding::{Cause, Finding};
#[doc(hidden)]
pub use self::health::{DeliveryState, DestinationHealth, Health, Incident};
pub use self::plan::{Plan, Skipped};
pub use self::ranking::{BlockingKey, ErrorGroup, Ranking};
use self::scanner::{Limits, Reader};
pub use self::search::{Cursor, Search, SearchPage};
pub use self::time::parse_time;
use crate::{Admin, Error, Key, MessageId, Route};

/// Search, explanation and repair for one outbox. Cheap to clone.
///
/// Tables are read in short queries, so a result is not a snapshot. All methods only read and are cancel safe.
#[derive(Clone)]
#[non_exhaustive]
pub struct Operations {
    admin: Arc<dyn Admin>,
    routes: Arc<[Route]>,
    limits: Limits,
}

impl Operations {
    /// Operations on a store, with a time limit of 5 seconds.
    pub fn new(admin: Arc<dyn Admin>) -> Self {
        Self {
            admin,
            routes: Arc::default(),
            limits: Limits { time: Duration::from_secs(5), ..Limits::UNTIMED },
        }
    }

    /// Sets the relays' routes, so that an explanation can name a message's destination. The database does not store them.
    pub fn with_routes(mut self, routes: Vec<Route>) -> Self {
        self.routes = routes.into();
        self
    }

    /// Sets the time after which a scan starts no further query and reports `timed_out`. Repairs ignore it.
    pub fn with_time_limit(mut self, limit: Duration) -> Self {
        self.limits.time = limit;
        self
    }

    /// Sets how many rows one query examines, from 1 to the default of 32,000.
    pub fn with_scan_rows(mut self, rows: usize) -> Self {
        self.limits.rows = rows.clamp(1, Limits::UNTIMED.rows);
        self
    }

    /// Returns one page of matching messages.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for a zero limit, a NUL character in the filter or a reversed
    /// time range. Otherwise the store's error.
    pub async fn search(&self, search: &Search) -> Result<SearchPage, Error> {
        search::run(self.reader(), search).await
    }

    /// Groups the matching dead letters by error and returns the `limit` largest groups.
    ///
    /// # Errors
    /// As [`search`](Self::search). A state other than dead or cancelled is invalid.
    pub async fn dead_letters(&self, filter: &Filter, limit: usize) -> Result<Ranking<ErrorGroup>, Error> {
        ranking::dead_letters(self.reader(), filter, limit).await
    }

    /// Returns the `limit` keys that have the most blocked messages.
    ///
    /// # Errors
    /// The store's error.
    pub async fn blocking_keys(&self, limit: usize) -> Result<Ranking<BlockingKey>, Error> {
        ranking::blocking_keys(self.reader(), &self.routes, limit).await
    }

    /// Explains the state of a message. Returns `None` if no message has this id.
    ///
    /// # Errors
    /// The store's error.
    pub async fn explain(&self, id: MessageId) -> Result<Option<Explanation>, Error> {
        explain::message(self.reader(), &self.routes, id).await
    }

    /// Explains what the pending messages of a key wait for.
    ///
    /// # Errors
    /// As [`search`](Self::search).
    pub async fn explain_key(&self, key: &Key) -> Result<Explanation, Error> {
        explain::key(self.reader(), &self.routes, key).await
    }

    /// Lists what delays messages regardless of their key: pauses, missing relays and routes, and the failures that relays
    /// report.
    ///
    /// # Errors
    /// The store's error.
    pub async fn explain_outbox(&self) -> Result<Vec<Finding>, Error> {
        Ok(finding::Context::load(&*self.admin, &self.routes).await?.outbox_findings())
    }

    /// Finds the messages that a repair would change, without changing them. `progress` receives the number found so far.
    ///
    /// # Errors
    /// As [`search`](Self::search). A state to which the action does not apply is invalid, and so is a filter that selects
    /// more than [`Plan::MAX_MESSAGES`].
    pub async fn plan(&self, repair: &Repair, progress: impl FnMut(u64) + Send) -> Result<Plan, Error> {
        Plan::new(self.admin.clone(), self.limits, repair, progress).await
    }

    /// Creates a counter for estimating the enqueue rate.
    pub fn enqueue_counter(&self) -> EnqueueCounter {
        EnqueueCounter::new(self.admin.clone())
    }

    fn reader(&self) -> Reader<'_> {
        Reader::new(&*self.admin, self.limits)
    }
}

impl fmt::Debug for Operations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Operations").field("limits", &self.limits).finish_non_exhaustive()
    }
}
