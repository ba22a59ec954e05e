//! Code that Posthaste's own crates share. It is not public API, and may change in any release.

pub mod backoff;
pub mod maintenance;
pub mod sql;
pub mod truncate;
