//! Deleting expired data, and managing partitions.
//!
//! `settled.rs` and `retention.rs` delete expired rows. One relay at a time runs them, and `cleanup.rs` runs
//! them without a relay. `partitions/` creates and drops partitions. `cleanup.rs` and `partitions/` exclude concurrent
//! runs with `lock.rs`, and repeat with `periodic.rs`. `warnings.rs` checks server settings.

pub(crate) mod cleanup;
mod lock;
pub(crate) mod partitions;
mod periodic;
mod retention;
mod settled;
mod warnings;

pub(crate) use periodic::repeat_until;
pub(crate) use retention::Deleter;
pub(crate) use settled::Settled;
pub(crate) use warnings::Warnings;
