//! The schema: creating, adopting, checking and extending an outbox's tables.
//!
//! `layout.rs` defines the tables, and `catalog.rs` reads what exists. `migrate.rs` applies the difference, with
//! `restore.rs` for deleted lane rows. `additions.rs` applies the optional additions, of which `enqueue_procedure.rs`,
//! `relay_health.rs` and `sequence.rs` implement one each. `uninstall.rs` removes all of it.

pub(crate) mod additions;
mod alter;
mod catalog;
pub(crate) mod enqueue_procedure;
pub(crate) mod history;
pub(crate) mod layout;
mod migrate;
pub(crate) mod relay_health;
mod restore;
mod sequence;
pub(crate) mod uninstall;

pub(crate) use catalog::Catalog;
pub(crate) use migrate::Schema;
pub(crate) use posthaste::internal::schema::check_version;
pub(crate) use restore::LaneRows;
