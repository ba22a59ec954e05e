//! Whether reads and settles avoid work for each partition and row.

use std::sync::atomic::Ordering;

use posthaste::Store;

use super::{Fixture, INSERT, all_lanes, buffers, fetch_params, fixture_with, lease_all};
use crate::options::Partition;
use crate::table::value::sequence;

async fn days_with_a_backlog() -> Fixture {
    let fixture = fixture_with(|options| options.partition(Partition::Day)).await.unwrap();
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 2000) n")).await;
    fixture
}

#[tokio::test]
async fn a_read_checks_for_blocked_keys_only_if_rows_may_be_scheduled() {
    let fixture = days_with_a_backlog().await;
    let expects_scheduled = async || {
        fixture.store.read(&all_lanes()).await.unwrap();
        fixture.store.0.rows_wait.load(Ordering::Relaxed)
    };
    assert!(!expects_scheduled().await);
    fixture.execute("UPDATE {}outbox SET next_attempt_at = now() + interval '1 day'").await;
    fixture.execute("DELETE FROM {}outbox").await;
    assert!(expects_scheduled().await, "an index that may be full of dead entries is not searched");
    fixture.end().await;
}

#[tokio::test]
async fn one_scheduled_row_does_not_cause_a_probe_for_each_key() {
    let fixture = days_with_a_backlog().await;
    fixture.execute("UPDATE {}outbox SET next_attempt_at = now() + interval '1 day' WHERE seq = 1").await;
    let (store, params) = (&fixture.store.0, fetch_params(1_024, 256, i64::MIN));
    let plan = fixture.explain_generic(&store.begin_write.with_settings, &store.sql.fetch_due, &params).await;
    // Hundreds of keys are read, and a probe takes two pages in each partition.
    assert!(buffers(&plan) < 1_000 * fixture.tables, "{plan}");
    fixture.end().await;
}

#[tokio::test]
async fn a_batch_is_settled_by_ctid_in_its_own_partition() {
    let fixture = days_with_a_backlog().await;
    let (store, relay) = (&fixture.store.0, lease_all(&fixture).await);
    let position = sequence(fixture.store.read(&all_lanes()).await.unwrap().records[0].position);
    let version = "SELECT current_setting('server_version_num')::integer >= 140000";
    let prunes: bool = fixture.client.query_one(version, &[]).await.unwrap().get(0);
    assert_eq!(store.places.take(&[position]).is_some(), prunes);
    let params = fixture.settle_place_params(relay).await;
    for sql in [&store.sql.mark_places, &store.sql.delete_places].into_iter().filter(|_| prunes) {
        let plan = fixture.explain_generic(&store.begin_write.with_settings, sql, &params).await;
        // Two if the rows were inserted at midnight.
        assert!((1..=2).contains(&plan.matches("Tid Scan").count()), "{plan}");
    }
    fixture.end().await;
}
