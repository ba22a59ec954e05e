//! The parts that destinations share.
#![allow(clippy::unwrap_used, reason = "test code")]

mod template;
mod urls;
