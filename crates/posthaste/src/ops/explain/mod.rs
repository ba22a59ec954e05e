//! Why a message or a key is not published.

pub(super) mod context;
mod effect;
pub(super) mod explanation;
pub(super) mod ranking;
