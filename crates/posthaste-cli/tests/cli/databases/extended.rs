//! Long suites, which plain `./test` leaves to CI.

mod bench;
mod connecting;
mod grants;
mod large_tables;
mod many_relays;
mod rows_read;
mod scans;
mod through_branches;
