//! Long suites, which plain `./test` leaves to CI.

mod bench;
mod connecting;
mod grants;
mod many_relays;
mod through_branches;
