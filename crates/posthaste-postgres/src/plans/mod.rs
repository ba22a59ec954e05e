//! Checks that every frequent statement uses its index, regardless of the table's contents and statistics.

mod cases;
mod fixture;

use std::time::Duration;

use posthaste::{DueRecords, Keys, Lane, ReadRequest, Scan, Store};
use tokio_postgres::types::Type;

use self::cases::{FEW_PAGES, check_all, check_enqueue, check_search, ctid_params, fetch_params, value};
use self::fixture::{Fixture, buffers};
use crate::options::{Partition, PostgresOptions};
use crate::table::value::sequence;

const INSERT: &str = "INSERT INTO {}outbox (event_type, aggregate_type, aggregate_id, payload)
    SELECT 'order.created', 'order', (n % 20000)::text, convert_to(repeat('x', 100), 'UTF8')";

fn all_lanes() -> ReadRequest {
    ReadRequest {
        scans: (0..64)
            .map(|lane| Scan { lane: Lane(lane), after: None, until: None, due: DueRecords::All })
            .collect(),
        keys: Keys::Except(Vec::new()),
        in_hand: Vec::new(),
        max_rows: 1_024,
        max_per_key: 64,
        max_bytes: 1 << 26,
        max_scanned: 256,
        name_blocked: false,
    }
}

/// The number of processed rows in the largest table. Ten million take minutes.
fn processed_rows() -> i64 {
    let rows = std::env::var("POSTHASTE_TEST_PROCESSED_ROWS").ok();
    rows.map_or(100_000, |rows| rows.parse().unwrap())
}

#[tokio::test]
async fn table_analysed_while_empty_is_read_by_index_as_it_grows() {
    let fixture = Fixture::new().await;
    let relay = fixture.lease_all().await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "empty", relay, i64::MIN).await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 50000) n")).await;
    check_all(&fixture, "grown since it was analysed", relay, i64::MIN).await;
    fixture.drop_schema().await;
}

#[tokio::test]
async fn due_rows_are_searched_by_index_whatever_the_statistics() {
    let months = Fixture::with_options(|options| options.partition(Partition::Month)).await;
    for fixture in [Fixture::new().await, months] {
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

#[tokio::test]
async fn partitions_are_read_by_index() {
    let months = |options: PostgresOptions| options.partition(Partition::Month);
    let fixture = Fixture::with_options(months).await;
    assert!(fixture.tables > 2, "partitions and the default one");
    let relay = fixture.lease_all().await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "empty partitions", relay, i64::MIN).await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 50000) n")).await;
    check_all(&fixture, "partitions, grown since they were analysed", relay, i64::MIN).await;
    fixture.execute("UPDATE {}outbox SET status = 1, processed_at = now() WHERE seq <= 49000").await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "partitions, mostly processed", relay, i64::MIN).await;
    fixture.drop_schema().await;
}

#[tokio::test]
async fn a_million_pending_rows_are_read_by_index() {
    let fixture = Fixture::new().await;
    let relay = fixture.lease_all().await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 1000000) n")).await;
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

#[tokio::test]
async fn ten_pending_rows_after_many_processed_ones_are_read_by_index() {
    let fixture = Fixture::new().await;
    let relay = fixture.lease_all().await;
    let rows = processed_rows();
    fixture.execute(&format!("{INSERT} FROM generate_series(1, {rows}) n")).await;
    fixture.execute("UPDATE {}outbox SET status = 1, processed_at = now()").await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 10) n")).await;
    // Settled rows stay in the index while a snapshot may see them, so a relay continues after its cursor.
    check_all(&fixture, "10 pending, never analysed", relay, rows).await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    check_all(&fixture, "10 pending", relay, rows).await;
    assert_eq!(fixture.store.read(&all_lanes()).await.unwrap().records.len(), 10);
    fixture.drop_schema().await;
}

#[tokio::test]
async fn side_tables_of_every_size_are_read_by_index() {
    let fixture = Fixture::new().await;
    fixture.execute("ALTER TABLE {}outbox_key SET (autovacuum_enabled = off)").await;
    fixture.execute("ALTER TABLE {}outbox_inbox SET (autovacuum_enabled = off)").await;
    let keep = |age: Duration| {
        vec![value(i64::try_from(age.as_micros()).unwrap(), Type::INT8), value(1_000_i64, Type::INT8)]
    };
    for state in ["empty", "analysed while empty", "200 k recent", "200 k recent, analysed"] {
        match state {
            "200 k recent" => {
                fixture
                    .execute(
                        "INSERT INTO {}outbox_key (key) SELECT n::text FROM generate_series(1, 200000) n",
                    )
                    .await;
                fixture
                    .execute("INSERT INTO {}outbox_inbox (consumer, message_id) SELECT 'c', n::text FROM generate_series(1, 200000) n")
                    .await;
            }
            "empty" => {}
            _ => fixture.execute("ANALYZE {}outbox_key; ANALYZE {}outbox_inbox").await,
        }
        let week = keep(Duration::from_hours(7 * 24));
        fixture.check(state, "purge_keys", &week, FEW_PAGES).await;
        fixture.check(state, "purge_inbox", &week, FEW_PAGES).await;
        check_enqueue(&fixture, state).await;
    }
    fixture.drop_schema().await;
}

/// Analysing a table after all its messages were deleted gives the worst statistics: pages without rows. The planner
/// then expects no rows, however much the table grows.
#[tokio::test]
async fn table_analysed_while_drained_is_read_by_index_as_it_grows() {
    let fixture = Fixture::new().await;
    let relay = fixture.lease_all().await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 1000) n")).await;
    fixture.execute("DELETE FROM {}outbox").await;
    for table in ["outbox", "outbox_lane", "outbox_relay", "outbox_wake"] {
        fixture.execute(&format!("ANALYZE {{}}{table}")).await;
    }
    check_all(&fixture, "drained", relay, i64::MIN).await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 100000) n")).await;
    check_all(&fixture, "grown since it was analysed drained", relay, i64::MIN).await;
    fixture.drop_schema().await;
}

async fn days_with_a_backlog() -> Fixture {
    let fixture = Fixture::with_options(|options| options.partition(Partition::Day)).await;
    fixture.execute("VACUUM ANALYZE {}outbox").await;
    fixture.execute(&format!("{INSERT} FROM generate_series(1, 2000) n")).await;
    fixture
}

#[tokio::test]
async fn a_read_checks_for_blocked_keys_only_if_rows_may_be_scheduled() {
    let fixture = days_with_a_backlog().await;
    let expects_scheduled = async || {
        fixture.store.read(&all_lanes()).await.unwrap();
        fixture.store.jobs().await.unwrap().reader.expects_scheduled()
    };
    assert!(!expects_scheduled().await);
    fixture.execute("UPDATE {}outbox SET next_attempt_at = now() + interval '1 day'").await;
    fixture.execute("DELETE FROM {}outbox").await;
    assert!(expects_scheduled().await, "an index that may be full of dead entries is not searched");
    fixture.drop_schema().await;
}

#[tokio::test]
async fn one_scheduled_row_does_not_cause_a_probe_for_each_key() {
    let fixture = days_with_a_backlog().await;
    fixture.execute("UPDATE {}outbox SET next_attempt_at = now() + interval '1 day' WHERE seq = 1").await;
    let params = fetch_params(1_024, 256, i64::MIN);
    let plan = fixture.explain_generic(&fixture.begin, &fixture.sql["fetch_due"], &params).await;
    // Hundreds of keys are read, and a probe takes two pages in each partition.
    assert!(buffers(&plan) < 1_000 * fixture.tables, "{plan}");
    fixture.drop_schema().await;
}

#[tokio::test]
async fn a_batch_is_settled_by_ctid_in_its_own_partition() {
    let fixture = days_with_a_backlog().await;
    let (jobs, relay) = (fixture.store.jobs().await.unwrap(), fixture.lease_all().await);
    let position = sequence(fixture.store.read(&all_lanes()).await.unwrap().records[0].position);
    let version = "SELECT current_setting('server_version_num')::integer >= 140000";
    let prunes: bool = fixture.client.query_one(version, &[]).await.unwrap().get(0);
    assert_eq!(jobs.reader.ctids().take(&[position]).is_some(), prunes);
    let params = ctid_params(&fixture, relay).await;
    for sql in [&fixture.sql["mark_by_ctid"], &fixture.sql["delete_by_ctid"]].into_iter().filter(|_| prunes) {
        let plan = fixture.explain_generic(&fixture.begin, sql, &params).await;
        // Two if the rows were inserted at midnight.
        assert!((1..=2).contains(&plan.matches("Tid Scan").count()), "{plan}");
    }
    fixture.drop_schema().await;
}
