//! The store against the conformance suite, on a real server and behind a pooler.

use posthaste_testkit::store_conformance;

use crate::support::PostgresFixture;

store_conformance!(PostgresFixture);
posthaste_testkit::fetch_conformance!(PostgresFixture);
posthaste_testkit::operations_conformance!(PostgresFixture);
posthaste_testkit::branching_conformance!(PostgresFixture);

mod pooled {
    use posthaste_testkit::store_conformance;

    use crate::support::PooledFixture;

    store_conformance!(PooledFixture);
    posthaste_testkit::fetch_conformance!(PooledFixture);
    posthaste_testkit::operations_conformance!(PooledFixture);
    posthaste_testkit::branching_conformance!(PooledFixture);
}
