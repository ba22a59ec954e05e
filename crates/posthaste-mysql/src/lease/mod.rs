//! Lane leases: which relay holds which lane, for which destination, and until when.
//!
//! The lease is the relay's row in the relay table. A lane has one row per destination, with an owner and a fencing
//! token. `leaser.rs` renews and releases, `acquire/` acquires free lanes, and `lanes.rs` has the sets of lanes that
//! both use.

mod acquire;
mod lanes;
mod leaser;

pub(crate) use leaser::Leaser;
