//! A relay on this store, with the workloads and the oracle of the simulation.

mod mysql {
    posthaste_testkit::store_simulation!(crate::support::Variant<false, true>);
}

mod mariadb {
    posthaste_testkit::store_simulation!(crate::support::Variant<true, true>);
}
