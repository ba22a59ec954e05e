//! Many outboxes: those that the configuration names, and those that match its patterns.
//!
//! [`named`] builds the former and [`discovery`] finds the latter. [`select`] picks one for a command, and [`batch`]
//! runs a command on all of them.

pub(crate) mod batch;
mod discovery;
mod named;
mod outbox;
mod pattern;
pub(crate) mod select;
mod set;

pub(crate) use self::outbox::Outbox;
pub(crate) use self::set::{DISCOVERY_INTERVAL, Outboxes};
