//! The parts that destinations share.
#![allow(clippy::unwrap_used, reason = "test code")]

mod reload;
mod template;
mod urls;
