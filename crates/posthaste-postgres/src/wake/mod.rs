//! Wakes an idle relay when a message is enqueued.
//!
//! A relay that has no work sets the idle flag (`flag.rs`), a row that every enqueue reads. Producers send `NOTIFY`
//! only while it is set. One dedicated connection listens for all stores of a pool (`listener.rs`), and `notifier.rs`
//! connects a store to both. A notification is only a hint: the relay also polls, and always reads the messages from the
//! table.

mod flag;
mod listener;
mod notifier;

pub(crate) use flag::IdleFlag;
#[cfg(test)]
pub(crate) use flag::Sql;
pub(crate) use listener::Listener;
pub(crate) use notifier::Notifier;
