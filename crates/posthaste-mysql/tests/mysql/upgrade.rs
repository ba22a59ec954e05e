//! Migration of the previous version's tables while its relays still run.

use posthaste::{Admin, Message, RelayId, Store};
use posthaste_testkit::helpers::upgrade::{
    check_migration_is_required, check_old_relay_keeps_its_lanes, serving,
};

use crate::support::{Fixture, SERVERS, Server, Variant, enqueue};

/// Creates the previous version's tables, and leases all lanes to a relay with that version's SQL.
async fn with_previous_version(server: Server) -> (Fixture, RelayId) {
    let fixture = Fixture::with(server, |options| options).await;
    for migration in fixture.store.migration_sql().iter().filter(|migration| migration.version <= 2) {
        fixture.database.execute(&migration.sql).await;
    }
    let old = RelayId::random();
    let id = old.0.simple();
    for sql in [
        format!(
            "INSERT INTO outbox_relay (id, name, leased_until)
             VALUES (X'{id}', 'old', UTC_TIMESTAMP(6) + INTERVAL 10 MINUTE)"
        ),
        format!("UPDATE outbox_lane SET owner = X'{id}', token = token + 1, revision = 7 WHERE lane >= 0"),
    ] {
        fixture.database.execute(&sql).await;
    }
    let messages = [Message::new("a").payload("1"), Message::new("b").payload("1")];
    enqueue(&fixture.database, &fixture.store.outbox(), &messages).await;
    (fixture, old)
}

#[tokio::test]
async fn new_relay_requires_the_migration() {
    for server in SERVERS {
        let (fixture, _) = with_previous_version(server).await;
        check_migration_is_required(&Variant::<false, true>(fixture)).await;
    }
}

/// This also holds if the migration was interrupted before it was recorded, and runs again.
#[tokio::test]
async fn old_relay_keeps_its_lanes_until_its_lease_expires() {
    for server in SERVERS {
        let (fixture, old) = with_previous_version(server).await;
        for _ in 0..2 {
            fixture.database.execute("DELETE FROM outbox_migrations WHERE version = 3").await;
            assert_eq!(fixture.store.migrate().await.unwrap().len(), 1);
        }
        check_old_relay_keeps_its_lanes(&Variant::<false, true>(fixture), old).await;
    }
}

/// In a rolling deployment, a stopping relay releases its lanes with its own version's SQL.
#[tokio::test]
async fn lanes_released_by_an_old_relay_are_free_immediately() {
    for server in SERVERS {
        let (fixture, old) = with_previous_version(server).await;
        fixture.store.migrate().await.unwrap();
        let audit = serving("audit");
        fixture.store.lease(&audit).await.unwrap();
        let id = old.0.simple();
        fixture.database.execute(&format!("DELETE FROM outbox_relay WHERE id = X'{id}'")).await;
        let lanes: Vec<_> = (-1..64).map(|lane| lane.to_string()).collect();
        let leave = format!(
            "UPDATE outbox_lane FORCE INDEX (PRIMARY) SET owner = NULL, token = token + 1, leased_until = NULL
             WHERE lane IN ({}) AND owner = X'{id}'",
            lanes.join(", ")
        );
        fixture.database.execute(&leave).await;
        let leases = fixture.store.lease(&audit).await.unwrap();
        assert!(leases.lanes.len() == 64 && leases.lanes.iter().all(|lease| !lease.from_expired));
    }
}
