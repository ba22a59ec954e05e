//! Checks that every frequent statement uses its index, regardless of the table's contents and statistics.

mod cases;
mod fixture;

use posthaste::internal::partitions::Partition;
use posthaste::internal::protocol::FetchRequest;
use posthaste::{Addition, Admin, Store};
use posthaste_test_macros::{needs, tier};
use posthaste_testkit::helpers::read_request;
use uuid::Uuid;

use self::cases::{
    check_all, check_key_expiry, check_search, check_side_statements, check_side_tables, check_time_scan,
    fetch_params, lanes, pending,
};
use self::fixture::{Fixture, Values, buffers};
use crate::read::Ctid;

fn all_lanes() -> FetchRequest {
    FetchRequest { max_per_key: 64, max_scanned: 256, ..read_request(64, 1_024, 1 << 26) }
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn table_analysed_while_empty_is_read_by_index_as_it_grows() {
    let fixture = Fixture::new(None).await;
    let relay = fixture.lease_all().await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "empty", relay, i64::MIN).await;
    fixture.insert(50_000).await;
    check_all(&fixture, "grown since it was analysed", relay, i64::MIN).await;
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn due_rows_are_searched_by_index_whatever_the_statistics() {
    for partition in [None, Some(Partition::Month)] {
        let fixture = Fixture::new(partition).await;
        fixture.execute("VACUUM ANALYZE {}outbox").await;
        let insert = "INSERT INTO {}outbox (event_type, aggregate_type, aggregate_id, next_attempt_at)
            SELECT 'e', 'order', n % 10, now() FROM generate_series(1, 50000) n";
        fixture.execute(insert).await;
        check_search(&fixture, "due since it was analysed").await;
        fixture.execute("ANALYZE {}outbox").await;
        check_search(&fixture, "due").await;
        fixture.drop_schema().await;
    }
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn repairs_do_not_read_all_dead_letters_that_appeared_since_the_analysis() {
    let fixture = Fixture::new(None).await;
    let relay = fixture.lease_all().await;
    let insert = "INSERT INTO {}outbox (event_type, payload)
        SELECT 'e', convert_to(repeat('x', 1000), 'UTF8') FROM generate_series(1, 30000)";
    fixture.execute(insert).await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;

    // The dead letters fill 4,000 pages.
    fixture.execute("UPDATE {}outbox SET status = -1, processed_at = now()").await;
    check_side_statements(&fixture, "dead since it was analysed", relay).await;
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn partitions_are_read_by_index() {
    let fixture = Fixture::new(Some(Partition::Month)).await;
    assert!(fixture.tables > 2, "partitions and the default one");
    let relay = fixture.lease_all().await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "empty partitions", relay, i64::MIN).await;
    fixture.insert(50_000).await;
    check_all(&fixture, "partitions, grown since they were analysed", relay, i64::MIN).await;
    fixture.execute("UPDATE {}outbox SET status = 1, processed_at = now() WHERE seq <= 49000").await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "partitions, mostly processed", relay, i64::MIN).await;
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(slow)]
#[tokio::test]
async fn a_million_pending_rows_are_read_by_index() {
    let fixture = Fixture::new(None).await;
    let relay = fixture.lease_all().await;
    fixture.insert(1_000_000).await;
    check_all(&fixture, "1 M pending, never analysed", relay, i64::MIN).await;
    fixture.execute("ANALYZE {}outbox").await;
    check_all(&fixture, "1 M pending", relay, i64::MIN).await;
    let delay = "UPDATE {}outbox SET next_attempt_at = now() + interval '1 week' WHERE seq % 2 = 0";
    fixture.execute(delay).await;
    check_all(&fixture, "500 k delayed since it was analysed", relay, 1_000).await;
    fixture.execute("ANALYZE {}outbox").await;
    check_all(&fixture, "500 k ready after 500 k delayed", relay, i64::MIN).await;
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(slow)]
#[tokio::test]
async fn ten_pending_rows_after_many_processed_ones_are_read_by_index() {
    let fixture = Fixture::new(None).await;
    let relay = fixture.lease_all().await;
    // The default is small, because ten million rows take minutes.
    let rows = std::env::var("POSTHASTE_TEST_PROCESSED_ROWS").map_or(100_000, |rows| rows.parse().unwrap());
    fixture.insert(rows).await;
    fixture.execute("UPDATE {}outbox SET status = 1, processed_at = now()").await;
    fixture.insert(10).await;
    // Settled rows stay in the index while a snapshot may see them, so a relay continues after its cursor.
    check_all(&fixture, "10 pending, never analysed", relay, rows).await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "10 pending", relay, rows).await;
    assert_eq!(fixture.store.fetch(&all_lanes()).await.unwrap().records.len(), 10);
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn side_tables_of_every_size_are_read_by_index() {
    let fixture = Fixture::new(None).await;
    fixture.execute("ALTER TABLE {}outbox_key SET (autovacuum_enabled = off)").await;
    fixture.execute("ALTER TABLE {}outbox_inbox SET (autovacuum_enabled = off)").await;
    let analyse = "ANALYZE {}outbox_key; ANALYZE {}outbox_inbox";
    let fill = "INSERT INTO {}outbox_key (key) SELECT n::text FROM generate_series(1, 200000) n;
        INSERT INTO {}outbox_inbox (consumer, message_id) SELECT 'c', n::text FROM generate_series(1, 200000) n";
    check_side_tables(&fixture, "empty").await;
    for (state, change) in
        [("analysed while empty", analyse), ("200 k recent", fill), ("200 k recent, analysed", analyse)]
    {
        fixture.execute(change).await;
        check_side_tables(&fixture, state).await;
    }
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn keys_expire_without_a_scan_of_the_published_rows() {
    let fill = "INSERT INTO {}outbox (event_type, idempotency_key, payload, status)
        SELECT 'e', n, convert_to(repeat('x', 1000), 'UTF8'), (n % 1000 > 0)::int FROM generate_series(1, 70000) n;
        INSERT INTO {}outbox_key SELECT idempotency_key, now() - interval '8 days' FROM {}outbox WHERE seq % 100 = 0";
    for unfinished in ["unfinished_keys_lean", "unfinished_keys"] {
        let fixture = Fixture::new(None).await;
        if unfinished == "unfinished_keys" {
            fixture.store.apply_addition(Addition::IDEMPOTENCY_KEY_INDEX).await.unwrap();
        }
        fixture.execute("VACUUM ANALYZE {}outbox").await;

        // The table has 10,000 pages.
        for (state, change) in [("grown since it was analysed", fill), ("analysed", "ANALYZE {}outbox")] {
            fixture.execute(change).await;
            check_key_expiry(&fixture, state, unfinished, 7_000).await;
        }
        fixture.drop_schema().await;
    }
}

/// Analysing a table after all its messages were deleted gives the worst statistics: pages without rows. The planner
/// then expects no rows, however much the table grows.
#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn table_analysed_while_drained_is_read_by_index_as_it_grows() {
    let fixture = Fixture::new(None).await;
    let relay = fixture.lease_all().await;
    fixture.insert(1_000).await;
    fixture.execute("DELETE FROM {}outbox").await;
    for table in ["outbox", "outbox_lane", "outbox_relay", "outbox_wake"] {
        fixture.execute(&format!("ANALYZE {{}}{table}")).await;
    }
    check_all(&fixture, "drained", relay, i64::MIN).await;
    fixture.insert(100_000).await;
    check_all(&fixture, "grown since it was analysed drained", relay, i64::MIN).await;
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn only_a_search_by_time_reads_the_time_index() {
    for partition in [None, Some(Partition::Month)] {
        let fixture = Fixture::new(partition).await;
        fixture.store.apply_addition(Addition::TIME_INDEX).await.unwrap();
        let relay = fixture.lease_all().await;
        fixture.execute("VACUUM ANALYZE {}outbox").await;
        check_all(&fixture, "empty", relay, i64::MIN).await;
        fixture.insert(50_000).await;
        check_time_scan(&fixture, "grown since it was analysed").await;
        fixture.execute("ANALYZE {}outbox").await;
        check_time_scan(&fixture, "analysed").await;
        check_all(&fixture, "analysed", relay, i64::MIN).await;
        fixture.drop_schema().await;
    }
}

/// A prepared statement keeps the plan that it got while the table was empty, until the table is analysed.
#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn a_read_never_uses_the_index_of_all_keys() {
    for partition in [None, Some(Partition::Month)] {
        let fixture = Fixture::new(partition).await;
        fixture.store.apply_addition(Addition::AGGREGATE_INDEX).await.unwrap();
        let publish = "INSERT INTO {}outbox (event_type, aggregate_type, aggregate_id, status)
            SELECT 'e', 'order', n, 1 FROM generate_series(1, 20) n";
        let schedule = "UPDATE {}outbox SET status = 0, next_attempt_at = now()";
        let analyse = "ANALYZE {}outbox";

        for change in ["", "VACUUM ANALYZE {}outbox", publish, analyse, schedule, analyse] {
            fixture.execute(change).await;
            let values = fetch_params(i64::MIN);
            for name in ["fetch", "fetch_due"] {
                let params = values.each_ref().map(Box::as_ref);
                let plan = fixture.explain_generic(&fixture.begin, &fixture.sql[name], &params).await;
                let is_by_aggregate =
                    |line: &str| line.contains("by_aggregate") || line.contains("aggregate_id_id_idx");
                assert!(!plan.lines().any(is_by_aggregate), "{name} after {change:?}: {plan}");
            }
        }
        fixture.drop_schema().await;
    }
}

async fn days_with_a_backlog() -> Fixture {
    let fixture = Fixture::new(Some(Partition::Day)).await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    fixture.insert(2_000).await;
    fixture
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn a_read_checks_for_blocked_keys_only_if_rows_may_be_scheduled() {
    let fixture = days_with_a_backlog().await;
    let expects_scheduled = async || {
        fixture.store.fetch(&all_lanes()).await.unwrap();
        fixture.store.jobs().await.unwrap().reader.expects_scheduled()
    };
    assert!(!expects_scheduled().await);
    fixture.execute("UPDATE {}outbox SET next_attempt_at = now() + interval '1 day'").await;
    fixture.execute("DELETE FROM {}outbox").await;
    assert!(expects_scheduled().await, "an index that may be full of dead entries is not searched");
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn one_scheduled_row_does_not_cause_a_probe_for_each_key() {
    let fixture = days_with_a_backlog().await;
    fixture.execute("UPDATE {}outbox SET next_attempt_at = now() + interval '1 day' WHERE seq = 1").await;
    let values = fetch_params(i64::MIN);
    let params = values.each_ref().map(Box::as_ref);
    let plan = fixture.explain_generic(&fixture.begin, &fixture.sql["fetch_due"], &params).await;
    // Hundreds of keys are read, and a probe takes two pages in each partition.
    assert!(buffers(&plan) < 1_000 * fixture.tables, "{plan}");
    fixture.drop_schema().await;
}

#[needs(private_postgres)]
#[tier(extended)]
#[tokio::test]
async fn a_batch_is_settled_by_ctid_in_its_own_partition() {
    let fixture = days_with_a_backlog().await;
    let jobs = fixture.store.jobs().await.unwrap();
    let relay = fixture.lease_all().await;
    let position = fixture.store.fetch(&all_lanes()).await.unwrap().records[0].position.major;
    let version = "SELECT current_setting('server_version_num')::integer >= 140000";
    let prunes: bool = fixture.client.query_one(version, &[]).await.unwrap().get(0);
    assert_eq!(jobs.reader.ctids().take(&[position]).is_some(), prunes);
    let ids = pending::<Uuid>(&fixture, "id").await;
    let ctids = pending::<Ctid>(&fixture, "ctid").await;
    let params: Values<'_> = &[&relay, &lanes(), &vec![1_i64; 64], &ids, &ctids];
    for sql in [&fixture.sql["mark_by_ctid"], &fixture.sql["delete_by_ctid"]].into_iter().filter(|_| prunes) {
        let plan = fixture.explain_generic(&fixture.begin, sql, params).await;
        // Two if the rows were inserted at midnight.
        assert!((1..=2).contains(&plan.matches("Tid Scan").count()), "{plan}");
    }
    fixture.drop_schema().await;
}
