//! Retention cleanup.
//!
//! `settled.rs` finds and deletes expired messages, and `retention.rs` cleans the side tables. One relay at a time runs
//! them, under the maintenance lease.

mod retention;
mod settled;

pub(crate) use retention::Deleter;
pub(crate) use settled::{Kind, Settled};
