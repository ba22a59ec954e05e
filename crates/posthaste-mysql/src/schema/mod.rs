//! The schema: creating, adopting, checking and extending an outbox's tables.
//!
//! `layout.rs` defines the tables, and `catalog.rs` reads what exists. `migrate.rs` applies the difference, with
//! `restore.rs` for deleted lane rows. `additions.rs` applies the optional additions, of which `enqueue_procedure.rs`,
//! `relay_health.rs` and `sequence.rs` implement one each.

mod additions;
mod catalog;
mod enqueue_procedure;
pub(crate) mod layout;
mod migrate;
mod relay_health;
mod restore;
mod sequence;

pub(crate) use additions::Additions;
pub(crate) use catalog::Catalog;
pub(crate) use enqueue_procedure::{EnqueueProcedure, Procedure};
pub(crate) use migrate::{ALL, INBOX, Schema, check_version};
pub(crate) use relay_health::RelayHealth;
pub(crate) use restore::LaneRows;
