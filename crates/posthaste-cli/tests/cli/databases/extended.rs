//! Long suites, which plain `./test` leaves to CI.

mod bench;
mod connecting;
mod grants;
mod many_relays;
mod scans;
mod through_branches;
