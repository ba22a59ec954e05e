//! Dependencies that only the tests of an optional feature need. Cargo has no optional dev-dependencies.

#[cfg(feature = "kafka")]
pub use krafka::testing::FakeBroker;
