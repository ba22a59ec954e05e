//! Time-based partitions, which are created in advance and dropped once they have expired and hold no pending message.
//!
//! `plan.rs` decides which partitions to create and drop, without I/O. `ddl.rs` reads the partitions and changes them.

pub(super) mod ddl;
pub(super) mod plan;
