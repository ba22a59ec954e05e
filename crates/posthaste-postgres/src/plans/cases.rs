//! The statements to check, with typical parameters and a limit on the pages that each may read.

use std::time::SystemTime;

use posthaste::MessageId;
use posthaste::internal::dialect::postgres_statements;
use tokio_postgres::types::FromSqlOwned;
use uuid::Uuid;

use super::fixture::{Fixture, Param, Values};
use crate::read::Ctid;
use crate::table::Timestamp;

/// The pages for one row, including those of the catalog that a new session reads.
const FEW_PAGES: u64 = 400;
const MINUTE_MICROS: i64 = 60_000_000;
const WEEK_MICROS: i64 = 7 * 24 * 60 * MINUTE_MICROS;
const NO_TEXT: Option<&str> = None;

pub(super) fn lanes() -> Vec<i16> {
    (0..64).collect()
}

/// The parameters of a fetch of 1,024 records that examines up to 256 rows of each lane.
pub(super) fn fetch_params(after: i64) -> [Box<dyn Param>; 13] {
    [
        Box::new(lanes()),
        Box::new(vec![after; 64]),
        Box::new(vec![i64::MAX; 64]),
        Box::new(vec![Timestamp::NEGATIVE_INFINITY; 64]),
        Box::new(vec![Uuid::nil(); 100]),
        Box::new((1..=1_000).collect::<Vec<i64>>()),
        Box::new(false),
        Box::new(vec!["order"; 50]),
        Box::new((0..50).map(|n| format!("none {n}")).collect::<Vec<_>>()),
        Box::new((1..=100).collect::<Vec<i64>>()),
        Box::new(65_536_i32),
        Box::new(vec![256 + 1_i64; 64]),
        Box::new(1_024 + 1_024 / 8 + 64_i64),
    ]
}

/// One column of the first 1,000 pending rows.
pub(super) async fn pending<T: FromSqlOwned>(fixture: &Fixture, column: &str) -> Vec<T> {
    let sql =
        format!("SELECT {column} FROM {}.outbox WHERE status = 0 ORDER BY id LIMIT 1000", fixture.schema);
    fixture.client.query(&sql, &[]).await.unwrap().iter().map(|row| row.get(0)).collect()
}

pub(super) async fn check_search(fixture: &Fixture, state: &str) {
    let [after, limits, excluded] = [0_i64, 16, 1].map(|number| vec![number; 64]);
    let (times, grouped) = (vec![Timestamp::NEGATIVE_INFINITY; 64], [true, false].repeat(32));
    let by_time: Values<'_> = &[&lanes(), &times, &after, &limits, &grouped, &excluded];
    fixture.check(state, "due_by_time", by_time, 2_000).await;
    let by_key: Values<'_> = &[&vec!["order"; 64], &vec!["2"; 64], &after, &limits, &excluded];
    fixture.check(state, "scheduled_by_key", by_key, 2_000).await;
}

pub(super) async fn check_all(fixture: &Fixture, state: &str, relay: Uuid, after: i64) {
    check_search(fixture, state).await;
    for name in ["fetch", "fetch_due"] {
        fixture.check(state, name, &fetch_params(after).each_ref().map(Box::as_ref), 12_000).await;
    }
    check_settles(fixture, state, relay).await;
    let (id, nil, no_ids) = (*MessageId::generate().as_uuid(), Uuid::nil(), None::<Vec<Uuid>>);
    let range_starts = vec![None, Some(0), Some(WEEK_MICROS)];
    let range_ends = vec![Some(0), Some(WEEK_MICROS), None];
    let cases: &[(&str, Values<'_>, u64)] = &[
        ("begin_attempt", &[&relay, &1_i16, &1_i64, &id, &1_i64, &1_i32], 100),
        ("find_expired", &[&nil, &WEEK_MICROS, &10_000_i64], 30_000),
        ("recent_ids", &[&WEEK_MICROS, &100_i64], 2_000),
        ("purge_processed", &[&vec![id; 10], &WEEK_MICROS], FEW_PAGES),
        ("stats", &[&20_001_i64, &100_001_i64, &range_starts, &range_ends, &no_ids], 500_000),
        ("failed_ids", &[&10_000_i64], 500_000),
        ("group_blocking", &[&1_000_i64], 5_000),
        ("group_unscheduled", &[&vec![1_i16], &vec![after], &100_i64], 5_000),
        ("dead_page", &[&i64::MIN, &100_i64, &0_i64, &false], 500),
        ("show", &[&nil], 10),
        ("is_pending", &[&nil], 10),
    ];
    for (name, params, max_buffers) in cases {
        fixture.check(state, name, params, *max_buffers).await;
    }
    check_side_statements(fixture, state, relay).await;
    check_scans(fixture, state).await;
    check_side_tables(fixture, state).await;
}

async fn check_settles(fixture: &Fixture, state: &str, relay: Uuid) {
    let (ids, ctids): (Vec<Uuid>, Vec<Ctid>) = (pending(fixture, "id").await, pending(fixture, "ctid").await);
    let (positions, row_lanes): (Vec<i64>, Vec<i16>) =
        (pending(fixture, "seq").await, pending(fixture, "lane").await);
    let fence: Vec<_> = lanes().into_iter().filter(|lane| row_lanes.contains(lane)).collect();
    let (count, tokens) = (ids.len(), |count| vec![1_i64; count]);
    let outcomes: Vec<i16> = (1..=5).cycle().take(count).collect();
    let processed: Values<'_> =
        &[&relay, &fence, &tokens(fence.len()), &ids, &positions, &row_lanes, &tokens(count)];
    let details: Values<'_> =
        &[&outcomes, &vec![1_000_000_i64; count], &vec![1_i32; count], &vec!["failed"; count]];
    fixture.check(state, "settle_processed", processed, 60_000).await;
    for name in ["settle", "settle_delete"] {
        fixture.check(state, name, &[processed, details].concat(), 60_000).await;
    }
    for name in ["mark_by_ctid", "delete_by_ctid"] {
        fixture.check(state, name, &[&relay, &lanes(), &tokens(64), &ids, &ctids], 60_000).await;
    }
}

/// The statements outside the message path: leases, repairs and side tables.
pub(super) async fn check_side_statements(fixture: &Fixture, state: &str, relay: Uuid) {
    let (lanes, names) = (vec![1_i16, 2, 3], vec!["default"; 3]);
    let ids = vec![*MessageId::generate().as_uuid(); 3];
    let cases: &[(&str, Values<'_>)] = &[
        ("payloads", &[&ids]),
        ("renew", &[&relay, &"name", &MINUTE_MICROS, &vec!["x"; 3], &0_i64, &"{}"]),
        ("register_destinations", &[&names]),
        ("lock_held_lanes", &[&relay, &names]),
        ("release_lanes", &[&relay, &lanes, &names]),
        ("lock_free_lanes", &[&relay, &names, &vec![64_i64; 3], &lanes, &names]),
        ("acquire_lanes", &[&relay, &lanes, &names, &names]),
        ("held_lanes", &[&relay]),
        ("release_all_lanes", &[&relay]),
        ("delete_relay", &[&relay]),
        ("acquire_lease", &[&relay, &MINUTE_MICROS]),
        ("paused_destinations", &[]),
        ("set_paused", &[&"default", &true]),
        ("destinations", &[]),
        ("relays", &[]),
        ("set_relay_idle", &[&relay, &true]),
        ("update_flag", &[]),
        ("redrive", &[&ids, &lanes]),
        ("discard", &[&ids, &lanes]),
        ("change_state", &[&ids, &lanes, &"cancel", &"error", &false]),
        ("delete_processed", &[&ids]),
        ("purge_dead", &[&ids, &lanes, &MINUTE_MICROS]),
    ];
    for (name, params) in cases {
        fixture.check(state, name, params, 2_000).await;
    }
}

async fn check_scans(fixture: &Fixture, state: &str) {
    let (text, time) = (NO_TEXT, None::<SystemTime>);
    let header = None::<Vec<&str>>;
    let filter: Values<'_> =
        &[&text, &text, &text, &text, &time, &time, &None::<i64>, &false, &1_i64, &header];
    let (ids, positions): (Values<'_>, Values<'_>) = (&[&Uuid::nil(), &Uuid::nil()], &[&0_i64, &100_i64]);
    for (source, range, max_buffers) in [("all", ids, 1_500), ("dead", positions, 500)] {
        fixture.check(state, &format!("edge_{source}"), &[range[0], &100_i64, &false], max_buffers).await;
        fixture.check(state, &format!("scan_{source}"), &[range, filter].concat(), max_buffers).await;
    }

    let blocked: Values<'_> = &[&"blocked", &false];
    let pending = [positions, filter, blocked].concat();
    let step: Values<'_> = &[&100_i64, &false];
    fixture.check(state, "edge_pending", &[positions, filter, blocked, step].concat(), 1_500_000).await;
    fixture.check(state, "scan_pending", &pending, 1_500_000).await;
}

/// Steps in both directions from the middle of the rows with one time.
pub(super) async fn check_time_scan(fixture: &Fixture, state: &str) {
    let middle = format!("SELECT created_at, id FROM {}.outbox WHERE seq = 25000", fixture.schema);
    let middle = fixture.client.query_one(&middle, &[]).await.unwrap();
    let time: Timestamp = middle.get(0);
    let header = vec!["customer", "7"];
    let start: Values<'_> = &[&time, &middle.get::<_, Uuid>(1)];
    let filter: Values<'_> =
        &[&NO_TEXT, &NO_TEXT, &NO_TEXT, &NO_TEXT, &time, &time, &1_i64, &false, &1_i64, &header];
    for descending in [false, true] {
        let step: Values<'_> = &[&time, &10_i64, &descending];
        fixture.check(state, "scan_time", &[start, filter, step].concat(), 50).await;
    }
}

/// The purge of the idempotency keys, with one of the queries for those that must stay.
pub(super) async fn check_key_expiry(fixture: &Fixture, state: &str, unfinished: &str, max_buffers: u64) {
    let sql = fixture.sql["purge_keys"].replace("$unfinished", &fixture.sql[unfinished]);
    let params: Values<'_> = &[&WEEK_MICROS, &1_000_i64, &Timestamp::NEGATIVE_INFINITY, &0_i64];
    fixture.check_with(&fixture.begin, state, unfinished, &sql, params, max_buffers).await;
}

/// The purges of the side tables, and the producer's statements with the default planner settings.
pub(super) async fn check_side_tables(fixture: &Fixture, state: &str) {
    check_key_expiry(fixture, state, "unfinished_keys_lean", FEW_PAGES).await;
    fixture.check(state, "purge_inbox", &[&WEEK_MICROS, &1_000_i64], FEW_PAGES).await;
    let statements = postgres_statements(&format!("{}.outbox", fixture.schema)).unwrap();
    let [enqueue, enqueue_key, enqueue_all, enqueue_all_keys, forget_key, first_time] =
        statements.each_ref().map(|(_, sql)| &**sql);
    let (id, event, payload) = (MessageId::generate().to_string(), "order.created", vec![b'x'; 100]);
    let one: Values<'_> = &[&id, &event, &"order", &"7", &payload, &NO_TEXT, &"{}", &0_i64, &None::<i64>];
    fixture.check_with("BEGIN", state, "enqueue", enqueue, one, FEW_PAGES).await;
    fixture
        .check_with("BEGIN", state, "enqueue_key", enqueue_key, &[one, &[&"a key"]].concat(), FEW_PAGES)
        .await;
    // Arrays are passed as text.
    let array = |of: fn(usize) -> String| format!("{{{}}}", (0..100).map(of).collect::<Vec<_>>().join(","));
    let (ids, starts) = (array(|_| MessageId::generate().to_string()), array(|n| (n * 100 + 1).to_string()));
    let (lengths, delays) = (array(|_| "100".to_owned()), array(|_| "0".to_owned()));
    let (aggregates, keys) = (array(|n| format!("\"{n}\"")), array(|n| format!("\"key {n}\"")));
    let rows: Values<'_> = &[&ids, &payload.repeat(100), &starts, &lengths, &delays, &NO_TEXT];
    // Each of these columns has either one value for all rows, or an array.
    let columns: Values<'_> =
        &[&event, &NO_TEXT, &"order", &NO_TEXT, &NO_TEXT, &aggregates, &NO_TEXT, &NO_TEXT, &"{}", &NO_TEXT];
    fixture.check_with("BEGIN", state, "enqueue_all", enqueue_all, &[rows, columns].concat(), 5_000).await;
    let keyed = [rows, columns, &[&keys]].concat();
    fixture.check_with("BEGIN", state, "enqueue_all_keys", enqueue_all_keys, &keyed, 5_000).await;
    // This statement is rare and may scan a small table, so it is checked with the store's settings.
    fixture.check_with(&fixture.begin, state, "forget_key", forget_key, &[&"key"], FEW_PAGES).await;
    fixture.check_with("BEGIN", state, "first_time", first_time, &[&"c", &"77"], FEW_PAGES).await;
}
