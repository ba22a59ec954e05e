//! A changing set of outboxes, and what the dashboard keeps for each. Only requests cause queries.

pub(crate) mod check;
pub(crate) mod each;
pub(crate) mod member;
pub(crate) mod outbox;
pub(crate) mod set;
pub(crate) mod summary;
