//! Tables with schema version 2.

use posthaste::Admin;
use posthaste_testkit::helpers::upgrade::check_migration_is_required;

use crate::support::PostgresFixture;

#[tokio::test]
async fn new_relay_requires_the_migration() {
    let fixture = PostgresFixture::with(|options| options).await;
    for migration in fixture.store.migration_sql().iter().filter(|migration| migration.version <= 2) {
        fixture.schema.client.batch_execute(&migration.sql).await.unwrap();
    }
    check_migration_is_required(&fixture).await;
}
