//! Long suites, which plain `./test` leaves to CI.

mod backlogs;
mod failing_types;
mod group_crashes;
mod healthy_messages;
mod incidents;
mod partial_failures;
mod peers;
mod random_faults;
mod starvation;
mod unavailable_destinations;
