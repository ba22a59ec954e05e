//! The store against the conformance suite, on real servers.

mod mysql_binary {
    use posthaste_testkit::store_conformance;

    type Fixture = crate::support::Variant<false, true>;
    store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);
    posthaste_testkit::branching_conformance!(Fixture);
}

mod mysql_json {
    use posthaste_testkit::store_conformance;

    type Fixture = crate::support::Variant<false, false>;
    store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);

    mod slow {
        use super::Fixture;

        posthaste_testkit::branching_conformance!(Fixture);
    }
}

mod mariadb_binary {
    use posthaste_testkit::store_conformance;

    type Fixture = crate::support::Variant<true, true>;
    store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);

    mod slow {
        use super::Fixture;

        posthaste_testkit::branching_conformance!(Fixture);
    }
}

mod mariadb_json {
    use posthaste_testkit::store_conformance;

    type Fixture = crate::support::Variant<true, false>;
    store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);
    posthaste_testkit::branching_conformance!(Fixture);
}
