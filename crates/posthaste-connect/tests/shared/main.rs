//! The parts that destinations share.
#![allow(clippy::unwrap_used, reason = "test code")]

mod pasted;
mod reload;
mod template;
mod urls;
