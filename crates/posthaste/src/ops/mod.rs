//! Search, explain and repair messages, on any store and while relays are running.
//!
//! **Audience:** applications.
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

#[doc(hidden)]
pub mod advice;
mod backlog;
mod blocked;
mod command;
mod context;
mod counter;
mod counts;
mod explain;
mod failures;
mod filter;
mod finding;
mod health;
mod index;
mod lag;
mod leftover;
mod merge;
mod operations;
mod pass;
mod plan;
mod problems;
mod ranking;
mod reading;
mod repair;
mod retries;
mod route_mismatch;
mod scanner;
mod search;
mod selected;
mod sent_id;
mod shares;
pub mod store;
mod time;
mod totals;

#[doc(hidden)]
pub use self::backlog::Backlog;
pub use self::command::{format_aggregate, parse_aggregate, shell_quote};
pub use self::counter::EnqueueCounter;
#[doc(hidden)]
pub use self::counts::{CountLimit, Recount};
pub use self::explain::Explanation;
#[doc(hidden)]
pub use self::failures::{FailureGroup, Failures};
pub use self::filter::{Filter, StateFilter};
pub use self::finding::{Cause, Finding};
#[doc(hidden)]
pub use self::health::{DeliveryState, DestinationHealth, Health, Incident};
#[doc(hidden)]
pub use self::lag::{Lag, lag};
pub use self::operations::Operations;
pub use self::plan::{Plan, Skipped};
#[doc(hidden)]
pub use self::problems::{Problem, ProblemKind, Urgency, problems, start_relay};
pub use self::ranking::{BlockingKey, ErrorGroup, Ranking};
#[doc(hidden)]
pub use self::reading::{DelayedMove, DestinationReading, Reading};
pub use self::repair::Repair;
#[doc(hidden)]
pub use self::retries::RetryMemory;
pub use self::search::{Cursor, Search, SearchPage};
#[doc(hidden)]
pub use self::sent_id::SentIds;
#[doc(hidden)]
pub use self::shares::purge_shares;
pub use self::time::parse_time;
pub use crate::admin::{Action, CANCELLED, Entry};
