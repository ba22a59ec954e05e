//! Long suites, which plain `./test` leaves to CI.

mod simulation;
