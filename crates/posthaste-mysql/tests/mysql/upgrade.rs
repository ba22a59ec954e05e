//! Tables that the version before made are taken over while its relays still run.

use std::time::Duration;

use posthaste::{
    Admin, ErrorKind, LeaseRequest, Message, Outcome, Record, RecordRef, RelayId, SettleRequest, Settlement,
    Store,
};

use crate::support::{Fixture, SERVERS, Server, enqueue, everything};

const LEASE: Duration = Duration::from_mins(10);

/// The tables as they were, with a relay that holds all lanes, in the words of its version.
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

fn serving(destination: &str) -> LeaseRequest {
    LeaseRequest { destinations: vec![destination.to_owned()], ..LeaseRequest::new(RelayId::random(), LEASE) }
}

#[tokio::test]
async fn new_relay_requires_the_migration() {
    for server in SERVERS {
        let (fixture, _) = with_previous_version(server).await;
        let error = fixture.store.lease(&serving("default")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotMigrated, "{error}");
        assert_eq!(fixture.store.paused().await.unwrap_err().kind(), ErrorKind::NotMigrated);
        let pending = fixture.store.pending_migrations().await.unwrap();
        assert_eq!(pending.iter().map(|migration| migration.version).collect::<Vec<_>>(), [3]);
    }
}

/// Also by a migration that was cut off before it was noted, and is run again.
#[tokio::test]
async fn old_relay_keeps_its_lanes_until_its_lease_expires() {
    for server in SERVERS {
        let (fixture, old) = with_previous_version(server).await;
        for _ in 0..2 {
            fixture.database.execute("DELETE FROM outbox_migrations WHERE version = 3").await;
            assert_eq!(fixture.store.migrate().await.unwrap().len(), 1);
        }
        let (new, audit) = (serving("default"), serving("audit"));
        for request in [&new, &audit] {
            let leases = fixture.store.lease(request).await.unwrap();
            assert!(leases.lanes.is_empty() && leases.total == 64, "they are held: {leases:?}");
        }
        fixture.store.leave(audit.relay).await.unwrap();
        // What it had in flight is settled under the token that it knows, and so is not published again.
        let page = fixture.store.read(&everything()).await.unwrap();
        assert!(page.reached.iter().all(|reached| reached.revision == 7));
        let settle = |record: &Record| Settlement {
            record: RecordRef { id: record.id, position: record.position, lane: record.lane, token: 1 },
            outcome: Outcome::Processed,
        };
        let settlements = |records: &[Record]| SettleRequest {
            relay: old,
            delete_processed: false,
            settlements: records.iter().map(settle).collect(),
        };
        let report = fixture.store.settle(&settlements(&page.records[..1])).await.unwrap();
        assert_eq!((report.applied, report.stale), (1, 0));
        let stats = fixture.store.stats(Some(0)).await.unwrap();
        let held = stats.destinations.iter().map(|it| (it.name.as_str(), it.lanes)).collect::<Vec<_>>();
        assert_eq!((stats.lanes_leased, held), (64, vec![("audit", 0), ("default", 64)]));

        fixture.advance(LEASE).await;
        let leases = fixture.store.lease(&new).await.unwrap();
        assert!(leases.lanes.len() == 64 && leases.lanes.iter().all(|it| it.from_expired && it.token == 2));
        let report = fixture.store.settle(&settlements(&page.records[1..])).await.unwrap();
        assert_eq!((report.applied, report.stale), (0, 1), "it is too late");
    }
}

/// A relay that is stopped in a rolling deployment gives its lanes back in the words of its version.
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
