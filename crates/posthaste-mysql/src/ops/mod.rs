//! Operators' calls. Each runs bounded statements on the connection for other purposes, so it does not delay a relay.
//!
//! `stats/`, `inspect.rs`, `search.rs` and `diagnostics/` only read. `repair/` changes batches of messages, and
//! `dead_letters.rs` feeds it the dead letters of a selection. `destinations.rs` pauses and resumes destinations.

mod dead_letters;
mod destinations;
mod diagnostics;
mod inspect;
mod repair;
pub(crate) mod search;
mod stats;

pub(crate) use dead_letters::DeadLetters;
pub(crate) use destinations::Destinations;
pub(crate) use diagnostics::Diagnostics;
pub(crate) use inspect::Inspector;
pub(crate) use repair::Repairer;
pub(crate) use search::Searcher;
pub(crate) use stats::Statistics;
