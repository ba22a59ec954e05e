//! The outboxes of a command: those that the configuration names, and those that match its patterns. A single outbox is a
//! set of one.
//!
//! [`named`] builds the former and [`discovery`] finds the latter. [`select`] picks one for a command, and [`batch`]
//! runs a command on all of them.

pub(crate) mod batch;
mod discovery;
mod location;
mod lock;
mod named;
pub(crate) mod offline;
mod outbox;
pub(crate) mod parent;
pub(crate) mod select;
mod server;
mod set;
pub(crate) mod unserved;

pub(crate) use self::location::confirm_same_server;
pub(crate) use self::outbox::Outbox;
pub(crate) use self::set::Outboxes;
