//! `MemoryStore` passes the store conformance suites with any number of lanes.

mod with_one_lane {
    type Fixture = posthaste_testkit::MemoryFixture<1>;
    posthaste_testkit::store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);
    posthaste_testkit::branching_conformance!(Fixture);
}

mod with_8_lanes {
    type Fixture = posthaste_testkit::MemoryFixture<8>;
    posthaste_testkit::store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);
    posthaste_testkit::branching_conformance!(Fixture);
}

mod with_13_lanes {
    type Fixture = posthaste_testkit::MemoryFixture<13>;
    posthaste_testkit::store_conformance!(Fixture);
    posthaste_testkit::fetch_conformance!(Fixture);
    posthaste_testkit::operations_conformance!(Fixture);
    posthaste_testkit::branching_conformance!(Fixture);
}
