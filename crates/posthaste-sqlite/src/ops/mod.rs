//! Operators' calls, one job per module.
//!
//! `inspect` finds and decodes single messages for `search`, `stats`, `dead_letters` and `repair`.

mod dead_letters;
mod destinations;
mod diagnostics;
mod inspect;
mod repair;
pub(crate) mod search;
mod stats;

pub(crate) use dead_letters::{DeadLetterAction, DeadLetters};
pub(crate) use destinations::Destinations;
pub(crate) use diagnostics::Diagnostics;
pub(crate) use inspect::Inspector;
pub(crate) use repair::Repair;
pub(crate) use search::Search;
pub(crate) use stats::Statistics;
