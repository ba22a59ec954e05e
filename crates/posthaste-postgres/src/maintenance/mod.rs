//! Periodic work on an outbox.
//!
//! One relay at a time runs the cleanup in `processed.rs` and `retention.rs`, followed by the checks in `warnings.rs`.
//! `partitions/` runs separately, because it needs the privileges of the table's owner.

pub(crate) mod partitions;
mod processed;
mod retention;
mod warnings;

pub(crate) use processed::ProcessedRows;
#[cfg(test)]
pub(crate) use processed::Sql as ProcessedSql;
pub(crate) use retention::Deleter;
#[cfg(test)]
pub(crate) use retention::Sql;
pub(crate) use warnings::Warnings;
