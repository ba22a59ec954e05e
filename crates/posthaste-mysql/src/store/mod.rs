//! The public store. It builds the jobs (`jobs.rs`) and delegates to them: `handle.rs` has the type and its own
//! methods, and `relay.rs`, `admin.rs` and `fan_out.rs` implement its traits. `discovery.rs` finds outboxes by pattern.

mod admin;
mod backend;
mod discovery;
mod fan_out;
mod handle;
mod jobs;
mod pending;
mod relay;

pub use handle::MySqlStore;
