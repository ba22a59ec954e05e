//! A relay on this store, with the workloads and the oracle of the simulation.

posthaste_testkit::store_simulation!(crate::conformance::SqliteFixture<true>);
