//! A relay on this store, with the workloads and the oracle of the simulation.

mod mysql {
    posthaste_testkit::store_simulation!(crate::support::On<false, true>);
}

mod mariadb {
    posthaste_testkit::store_simulation!(crate::support::On<true, true>);
}
