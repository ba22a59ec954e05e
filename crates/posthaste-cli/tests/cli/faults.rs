//! Crashes, outages and damaged databases. These tests are in the extended tier.

mod crash;
mod database;
#[cfg(feature = "failpoints")]
mod injection;
mod outage_reports;
pub(crate) mod rotation;
mod slow;
