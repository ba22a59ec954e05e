//! This crate contains only tests: see `tests/`. It also compiles the guide's examples, because it has every driver.

#[cfg(doctest)]
#[doc = include_str!("../../../docs/guide.md")]
mod guide {}

#[cfg(doctest)]
#[doc = include_str!("../../../docs/embedding.md")]
mod embedding {}
