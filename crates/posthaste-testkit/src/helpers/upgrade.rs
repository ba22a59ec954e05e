//! Checks of the upgrade from schema version 2, which PostgreSQL and MySQL share.
//!
//! The outbox must have two messages, and a relay of the previous version that holds all 64 lanes for ten minutes, with
//! token 1 and revision 7.

use std::time::Duration;

use posthaste::{ErrorKind, LeaseRequest, Outcome, RelayId};

use crate::StoreFixture;
use crate::requests::{read_request, record_ref, settle_one};

const LEASE: Duration = Duration::from_mins(10);

/// A lease request of a new relay that serves one destination.
pub fn serving(destination: &str) -> LeaseRequest {
    LeaseRequest { destinations: vec![destination.to_owned()], ..LeaseRequest::new(RelayId::random(), LEASE) }
}

/// Checks that a new relay cannot work before the migration.
pub async fn check_migration_is_required(f: &dyn StoreFixture) {
    let store = f.store();
    let error = store.lease(&serving("default")).await.expect_err("lease must fail");
    assert_eq!(error.kind(), ErrorKind::NotMigrated, "{error}");
    assert_eq!(store.paused().await.expect_err("paused must fail").kind(), ErrorKind::NotMigrated);
    let pending = f.admin().pending_migrations().await.expect("pending_migrations");
    assert_eq!(pending.iter().map(|migration| migration.version).collect::<Vec<_>>(), [3]);
}

/// Checks that, after the migration, the `old` relay keeps its lanes until its lease expires.
pub async fn check_old_relay_keeps_its_lanes(f: &dyn StoreFixture, old: RelayId) {
    let (store, new, audit) = (f.store(), serving("default"), serving("audit"));
    for request in [&new, &audit] {
        let leases = store.lease(request).await.expect("lease");
        assert!(leases.lanes.is_empty() && leases.total == 64, "the old relay holds all lanes: {leases:?}");
    }
    store.leave(audit.relay).await.expect("leave");
    // Its records in flight are settled with its old token, so they are not published again.
    let page = store.read(&read_request(64, 1_000, 1 << 24)).await.expect("read");
    assert!(page.reached.iter().all(|reached| reached.revision == 7));
    let [first, second] = &page.records[..] else { panic!("expected two records: {page:?}") };
    let settle = |record| settle_one(old, record_ref(record, 1), Outcome::Processed);
    let report = store.settle(&settle(first)).await.expect("settle");
    assert_eq!((report.applied, report.stale), (1, 0));
    let stats = f.admin().stats(Some(0)).await.expect("stats");
    let held = stats.destinations.iter().map(|it| (it.name.as_str(), it.lanes)).collect::<Vec<_>>();
    assert_eq!((stats.lanes_leased, held), (64, vec![("audit", 0), ("default", 64)]));

    f.advance(LEASE).await;
    let leases = store.lease(&new).await.expect("lease");
    assert!(leases.lanes.len() == 64 && leases.lanes.iter().all(|it| it.from_expired && it.token == 2));
    let report = store.settle(&settle(second)).await.expect("settle");
    assert_eq!((report.applied, report.stale), (0, 1), "the old token is stale");
}
