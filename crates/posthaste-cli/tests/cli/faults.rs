//! Crashes, outages and damaged databases. These tests are in the extended tier.

#[cfg(target_os = "linux")]
mod addresses;
mod crash;
mod database;
#[cfg(feature = "failpoints")]
mod injection;
mod outage_reports;
pub(crate) mod rotation;
mod slow;
