//! A relay on this store, with the workloads and the oracle of the simulation.

use posthaste_test_macros::tier;

mod mysql {
    posthaste_testkit::store_simulation!(crate::support::Variant<false, true>);
}

mod mariadb {
    use super::tier;

    posthaste_testkit::store_simulation! {
        #[tier(slow, except(a_random_workload_is_delivered_in_order, repairs_keep_each_key_in_order))]
        crate::support::Variant<true, true>
    }
}
