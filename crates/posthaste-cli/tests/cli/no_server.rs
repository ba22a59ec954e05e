//! Tests that need only SQLite and receivers in the test's own process.

mod addresses;
mod advice;
mod bad_input;
mod client_cases;
mod consumer;
mod demo;
mod encodings;
mod enqueue;
mod features;
pub(crate) mod help;
mod http;
pub(crate) mod identity;
mod implicit_file;
pub(crate) mod init;
mod invisible;
mod limits;
mod lists;
pub(crate) mod migrate;
mod months;
mod output;
pub(crate) mod relay;
mod sent_ids;
mod service;
mod sinks;
pub(crate) mod strict;
mod ui;
mod webhooks;
