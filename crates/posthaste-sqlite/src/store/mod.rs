//! The public store type. It builds the jobs, and runs each call on a connection's thread.

mod admin;
mod backend;
mod discovery;
mod fan_out;
mod follow;
mod handle;
mod jobs;
mod pending;
mod relay;

pub use handle::SqliteStore;
