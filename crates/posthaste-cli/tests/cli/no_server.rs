//! Tests that need only SQLite and receivers in the test's own process.

mod advice;
mod demo;
mod encodings;
mod features;
pub(crate) mod help;
mod invisible;
mod limits;
pub(crate) mod migrate;
mod months;
mod output;
mod sent_ids;
mod service;
mod sinks;
mod webhooks;
