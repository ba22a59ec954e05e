//! Selects the messages of a repair, and changes them in batches.

pub(super) mod plan;
pub(super) mod request;
mod selected;
pub(super) mod shares;
