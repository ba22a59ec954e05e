//! Tables with schema version 2.

use posthaste::Admin;
use posthaste_testkit::helpers::upgrade::check_migration_is_required;

use crate::support::{Fixture, SERVERS, Variant};

#[tokio::test]
async fn new_relay_requires_the_migration() {
    for server in SERVERS {
        let fixture = Fixture::with(server, |options| options).await;
        for migration in fixture.store.migration_sql().iter().filter(|migration| migration.version <= 2) {
            fixture.database.execute(&migration.sql).await;
        }
        check_migration_is_required(&Variant::<false, true>(fixture)).await;
    }
}
