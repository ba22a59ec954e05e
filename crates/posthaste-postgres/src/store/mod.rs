//! The public store, which only builds the jobs and delegates to them.
//!
//! `handle.rs` has the type and its inherent methods, and `jobs.rs` builds the jobs for one table. The other files
//! implement the core's traits.

mod admin;
mod backend;
mod discovery;
mod fan_out;
mod handle;
mod jobs;
mod pending;
mod relay;

pub use handle::PostgresStore;
