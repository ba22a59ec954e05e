//! A partitioned outbox against the conformance suite, on real servers.

mod mysql_partitioned {
    use posthaste_testkit::store_conformance;

    type Fixture = crate::support::Variant<false, true, true>;
    store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);
    posthaste_testkit::branching_conformance!(Fixture);
}

mod mariadb_partitioned {
    use posthaste_testkit::store_conformance;

    type Fixture = crate::support::Variant<true, true, true>;
    store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);
    posthaste_testkit::branching_conformance!(Fixture);
}
