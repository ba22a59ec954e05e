//! Migration of the previous version's tables while its relays still run.

use posthaste::{Admin, RelayId, Store};
use posthaste_testkit::helpers::upgrade::{
    check_migration_is_required, check_old_relay_keeps_its_lanes, serving,
};

use crate::support::PostgresFixture;

/// Creates the previous version's tables, and leases all lanes to a relay with that version's SQL.
async fn with_previous_version() -> (PostgresFixture, RelayId) {
    let fixture = PostgresFixture::with(|options| options).await;
    for migration in fixture.store.migration_sql().iter().filter(|migration| migration.version <= 2) {
        fixture.schema.client.batch_execute(&migration.sql).await.unwrap();
    }
    let old = RelayId::random();
    let lease = format!(
        "INSERT INTO {{}}outbox_relay (id, name, leased_until) VALUES ('{old}', 'old', now() + interval '10 minutes');
         UPDATE {{}}outbox_lane SET owner = '{old}', token = token + 1, revision = 7 WHERE lane >= 0;
         INSERT INTO {{}}outbox (event_type) VALUES ('a'), ('b')"
    );
    fixture.schema.execute(&lease).await;
    (fixture, old)
}

#[tokio::test]
async fn new_relay_requires_the_migration() {
    let (fixture, _) = with_previous_version().await;
    check_migration_is_required(&fixture).await;
}

#[tokio::test]
async fn old_relay_keeps_its_lanes_until_its_lease_expires() {
    let (fixture, old) = with_previous_version().await;
    assert_eq!(fixture.store.migrate().await.unwrap().len(), 1);
    check_old_relay_keeps_its_lanes(&fixture, old).await;
}

/// In a rolling deployment, a stopping relay releases its lanes with its own version's SQL.
#[tokio::test]
async fn lanes_released_by_an_old_relay_are_free_immediately() {
    let (fixture, old) = with_previous_version().await;
    fixture.store.migrate().await.unwrap();
    let audit = serving("audit");
    fixture.store.lease(&audit).await.unwrap();
    let leave = format!(
        "WITH held AS MATERIALIZED (SELECT lane FROM {{}}outbox_lane WHERE owner = '{old}' ORDER BY lane FOR UPDATE)
         UPDATE {{}}outbox_lane l SET owner = NULL, token = l.token + 1, leased_until = NULL FROM held h WHERE l.lane = h.lane;
         DELETE FROM {{}}outbox_relay WHERE id = '{old}'"
    );
    fixture.schema.execute(&leave).await;
    let leases = fixture.store.lease(&audit).await.unwrap();
    assert!(leases.lanes.len() == 64 && leases.lanes.iter().all(|lease| !lease.from_expired));
}
