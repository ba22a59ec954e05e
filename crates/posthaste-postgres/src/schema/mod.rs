//! The outbox's database objects: creating, finding and checking them.
//!
//! `migrator.rs` applies the SQL of `scripts.rs` under the lock of `lock.rs`, with `restore.rs` and `wake_trigger.rs`
//! as further steps. `additions/` installs the optional objects. `search_path.rs` finds the schema of an unqualified
//! outbox. `row_security.rs` and `sequence.rs` detect setups in which messages would be hidden or reordered.

pub(crate) mod additions;
mod lock;
mod migrator;
mod restore;
mod routine;
mod row_security;
pub(crate) mod scripts;
pub(crate) mod search_path;
mod sequence;
pub(crate) mod survey;
pub(crate) mod wake_trigger;

pub(crate) use lock::MigrationLock;
pub(crate) use migrator::Schema;
pub(crate) use restore::missing_wake_row;
pub(crate) use row_security::RowSecurity;
pub(crate) use sequence::{Sequence, repeated};
