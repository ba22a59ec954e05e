//! The statements to check, with typical parameters and a limit on the pages that each may read.

use posthaste::MessageId;
use posthaste::dialect::postgres_statements;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use super::fixture::{Fixture, Values};
use crate::read::{Ctid, Timestamp};

/// The pages for one row, including those of the catalog that a new session reads.
pub(super) const FEW_PAGES: u64 = 400;

pub(super) fn value<T: ToSql + Sync + Send + 'static>(
    value: T,
    ty: Type,
) -> (Box<dyn ToSql + Sync + Send>, Type) {
    (Box::new(value), ty)
}

pub(super) fn fetch_params(rows: i64, scanned: i64, after: i64) -> Values {
    let lanes: Vec<i16> = (0..64).collect();
    vec![
        value(lanes, Type::INT2_ARRAY),
        value(vec![after; 64], Type::INT8_ARRAY),
        value(vec![i64::MAX; 64], Type::INT8_ARRAY),
        value(vec![Timestamp::NEGATIVE_INFINITY; 64], Type::TIMESTAMPTZ_ARRAY),
        value(vec![Uuid::nil(); 100], Type::UUID_ARRAY),
        value((1..=1_000).collect::<Vec<i64>>(), Type::INT8_ARRAY),
        value(false, Type::BOOL),
        value(vec!["order".to_owned(); 50], Type::TEXT_ARRAY),
        value((0..50).map(|n| format!("none {n}")).collect::<Vec<_>>(), Type::TEXT_ARRAY),
        value((1..=100).collect::<Vec<i64>>(), Type::INT8_ARRAY),
        value(65_536_i32, Type::INT4),
        value(vec![scanned + 1; 64], Type::INT8_ARRAY),
        value(rows + rows / 8 + 64, Type::INT8),
    ]
}

async fn settle_params(fixture: &Fixture, relay: Uuid, outcomes: bool) -> Values {
    let sql = format!(
        "SELECT id, seq, lane FROM {0}.outbox WHERE status = 0 ORDER BY id LIMIT 1000",
        fixture.schema
    );
    let rows = fixture.client.query(&sql, &[]).await.unwrap();
    let lanes: Vec<i16> = rows.iter().map(|row| row.get(2)).collect();
    let mut fence = lanes.clone();
    fence.sort_unstable();
    fence.dedup();
    let count = rows.len();
    let mut params = vec![
        value(relay, Type::UUID),
        value(fence.clone(), Type::INT2_ARRAY),
        value(vec![1_i64; fence.len()], Type::INT8_ARRAY),
        value(rows.iter().map(|row| row.get(0)).collect::<Vec<Uuid>>(), Type::UUID_ARRAY),
        value(rows.iter().map(|row| row.get(1)).collect::<Vec<i64>>(), Type::INT8_ARRAY),
        value(lanes, Type::INT2_ARRAY),
        value(vec![1_i64; count], Type::INT8_ARRAY),
    ];
    if outcomes {
        params.push(value(
            (0..count).map(|n| i16::try_from(n % 5).unwrap() + 1).collect::<Vec<_>>(),
            Type::INT2_ARRAY,
        ));
        params.push(value(vec![1_000_000_i64; count], Type::INT8_ARRAY));
        params.push(value(vec![1_i32; count], Type::INT4_ARRAY));
        params.push(value(vec![Some("failed".to_owned()); count], Type::TEXT_ARRAY));
    }
    params
}

pub(super) async fn ctid_params(fixture: &Fixture, relay: Uuid) -> Values {
    let sql =
        format!("SELECT id, ctid FROM {0}.outbox WHERE status = 0 ORDER BY id LIMIT 1000", fixture.schema);
    let rows = fixture.client.query(&sql, &[]).await.unwrap();
    vec![
        value(relay, Type::UUID),
        value((0..64).collect::<Vec<i16>>(), Type::INT2_ARRAY),
        value(vec![1_i64; 64], Type::INT8_ARRAY),
        value(rows.iter().map(|row| row.get(0)).collect::<Vec<Uuid>>(), Type::UUID_ARRAY),
        value(rows.iter().map(|row| row.get(1)).collect::<Vec<Ctid>>(), Type::TID_ARRAY),
    ]
}

pub(super) async fn check_search(fixture: &Fixture, state: &str) {
    let numbers = |number: i64| value(vec![number; 64], Type::INT8_ARRAY);
    let by_time = vec![
        value((0..64).collect::<Vec<i16>>(), Type::INT2_ARRAY),
        value(vec![Timestamp::NEGATIVE_INFINITY; 64], Type::TIMESTAMPTZ_ARRAY),
        numbers(0),
        numbers(16),
        value([true, false].repeat(32), Type::BOOL_ARRAY),
        numbers(1),
    ];
    fixture.check(state, "due_by_time", &by_time, 2_000).await;
    let texts = |text: &'static str| value(vec![text; 64], Type::TEXT_ARRAY);
    let by_key = vec![texts("order"), texts("2"), numbers(0), numbers(16), numbers(1)];
    fixture.check(state, "scheduled_by_key", &by_key, 2_000).await;
}

pub(super) async fn check_all(fixture: &Fixture, state: &str, relay: Uuid, after: i64) {
    check_search(fixture, state).await;
    fixture.check(state, "fetch", &fetch_params(1_024, 256, after), 12_000).await;
    fixture.check(state, "fetch_due", &fetch_params(1_024, 256, after), 12_000).await;
    let (processed, mixed) =
        (settle_params(fixture, relay, false).await, settle_params(fixture, relay, true).await);
    fixture.check(state, "settle_processed", &processed, 60_000).await;
    fixture.check(state, "settle", &mixed, 60_000).await;
    fixture.check(state, "settle_delete", &mixed, 60_000).await;
    let ctids = ctid_params(fixture, relay).await;
    fixture.check(state, "mark_by_ctid", &ctids, 60_000).await;
    fixture.check(state, "delete_by_ctid", &ctids, 60_000).await;
    let one = vec![
        value(relay, Type::UUID),
        value(1_i16, Type::INT2),
        value(1_i64, Type::INT8),
        value(*MessageId::generate().as_uuid(), Type::UUID),
        value(1_i64, Type::INT8),
        value(1_i32, Type::INT4),
    ];
    fixture.check(state, "begin_attempt", &one, 100).await;
    let week = value(604_800_000_000_i64, Type::INT8);
    let purge = vec![
        value(Uuid::nil(), Type::UUID),
        week,
        value(10_000_i64, Type::INT8),
        value(1_000_i64, Type::INT8),
    ];
    fixture.check(state, "purge_processed", &purge, 30_000).await;
    let keys = || vec![value(604_800_000_000_i64, Type::INT8), value(1_000_i64, Type::INT8)];
    fixture.check(state, "purge_keys", &keys(), 400).await;
    fixture.check(state, "purge_inbox", &keys(), 400).await;
    fixture
        .check(
            state,
            "stats",
            &vec![value(Some(10_001_i64), Type::INT8), value(None::<Vec<Uuid>>, Type::UUID_ARRAY)],
            500_000,
        )
        .await;
    let dead = vec![
        value(i64::MIN, Type::INT8),
        value(100_i64, Type::INT8),
        value(None::<Vec<Uuid>>, Type::UUID_ARRAY),
        value(None::<i64>, Type::INT8),
    ];
    fixture.check(state, "dead_page", &dead, 500).await;
    fixture.check(state, "show", &vec![value(Uuid::nil(), Type::UUID)], 10).await;
    check_side_statements(fixture, state, relay).await;
    check_enqueue(fixture, state).await;
}

/// The statements outside the message path: leases, repairs and side tables.
async fn check_side_statements(fixture: &Fixture, state: &str, relay: Uuid) {
    let relay_id = || value(relay, Type::UUID);
    let lanes = || value(vec![1_i16, 2, 3], Type::INT2_ARRAY);
    let minute = || value(60_000_000_i64, Type::INT8);
    let ids = || value(vec![*MessageId::generate().as_uuid(); 3], Type::UUID_ARRAY);
    let text = |text: &str| value(text.to_owned(), Type::TEXT);
    let names = |name: &str| value(vec![name.to_owned(); 3], Type::TEXT_ARRAY);
    let wanted = || value(vec![64_i64; 3], Type::INT8_ARRAY);
    let cases: Vec<(&str, Values)> = vec![
        ("payloads", vec![ids()]),
        ("renew", vec![relay_id(), text("name"), minute(), names("x"), value(0_i64, Type::INT8)]),
        ("register_destinations", vec![names("default")]),
        ("lock_held_lanes", vec![relay_id(), names("default")]),
        ("release_lanes", vec![relay_id(), lanes(), names("default")]),
        ("lock_free_lanes", vec![relay_id(), names("default"), wanted(), lanes(), names("default")]),
        ("acquire_lanes", vec![relay_id(), lanes(), names("default"), names("default")]),
        ("held_lanes", vec![relay_id()]),
        ("release_all_lanes", vec![relay_id()]),
        ("delete_relay", vec![relay_id()]),
        ("acquire_lease", vec![relay_id(), minute()]),
        ("paused_destinations", vec![]),
        ("set_paused", vec![text("default"), value(true, Type::BOOL)]),
        ("destinations", vec![]),
        ("relays", vec![]),
        ("set_relay_idle", vec![relay_id(), value(true, Type::BOOL)]),
        ("update_flag", vec![]),
        ("redrive", vec![ids(), lanes()]),
        ("discard", vec![ids(), lanes()]),
        ("change_state", vec![ids(), lanes(), text("cancel"), text("error")]),
        ("delete_processed", vec![ids()]),
        ("purge_dead", vec![ids(), lanes(), minute()]),
    ];
    for (name, params) in cases {
        fixture.check(state, name, &params, 2_000).await;
    }
    check_scans(fixture, state).await;
}

async fn check_scans(fixture: &Fixture, state: &str) {
    let (id, seq) = (|| value(Uuid::nil(), Type::UUID), |seq: i64| value(seq, Type::INT8));
    let edge = |start| vec![start, seq(100), value(false, Type::BOOL)];
    let rows = |low, high| {
        let (text, no) = (|| value(None::<String>, Type::TEXT), || value(false, Type::BOOL));
        let time = || value(None::<std::time::SystemTime>, Type::TIMESTAMPTZ);
        vec![low, high, text(), text(), text(), text(), time(), time(), no(), no(), seq(1)]
    };
    for (name, params, max_buffers) in [
        ("edge_all", edge(id()), 1_500),
        ("edge_dead", edge(seq(0)), 500),
        ("edge_pending", edge(seq(0)), 1_500_000),
        ("scan_all", rows(id(), id()), 1_500),
        ("scan_dead", rows(seq(0), seq(100)), 500),
        ("scan_pending", rows(seq(0), seq(100)), 1_500_000),
    ] {
        fixture.check(state, name, &params, max_buffers).await;
    }
}

/// The producer's statements, with the default planner settings.
pub(super) async fn check_enqueue(fixture: &Fixture, state: &str) {
    let statements = postgres_statements(&format!("{}.outbox", fixture.schema)).unwrap();
    let [enqueue, enqueue_key, enqueue_all, enqueue_all_keys, forget_key, first_time] =
        statements.each_ref().map(|(_, sql)| &**sql);
    let none_text = || value(None::<String>, Type::TEXT);
    let text = |text: &str| value(text.to_owned(), Type::TEXT);
    let no_number = || value(None::<i64>, Type::INT8);
    let one = || {
        vec![
            text(&MessageId::generate().to_string()),
            text("order.created"),
            text("order"),
            text("7"),
            value(vec![b'x'; 100], Type::BYTEA),
            none_text(),
            text("{}"),
            value(0_i64, Type::INT8),
            no_number(),
        ]
    };
    fixture.check_with("BEGIN", state, "enqueue", enqueue, &one(), FEW_PAGES).await;
    let mut keyed = one();
    keyed.push(text("a key"));
    fixture.check_with("BEGIN", state, "enqueue_key", enqueue_key, &keyed, FEW_PAGES).await;
    // Arrays are passed as text.
    let array = |of: &dyn Fn(usize) -> String| {
        text(&format!("{{{}}}", (0..100).map(of).collect::<Vec<_>>().join(",")))
    };
    let many = || {
        let mut many = vec![
            array(&|_| MessageId::generate().to_string()),
            value(vec![b'x'; 10_000], Type::BYTEA),
            array(&|n| (n * 100 + 1).to_string()),
            array(&|_| "100".to_owned()),
            array(&|_| "0".to_owned()),
            none_text(),
        ];
        // Each column has either one value for all rows, or an array.
        many.extend([text("order.created"), none_text(), text("order"), none_text()]);
        many.extend([none_text(), array(&|n| format!("\"{n}\"")), none_text(), none_text()]);
        many.extend([text("{}"), none_text()]);
        many
    };
    fixture.check_with("BEGIN", state, "enqueue_all", enqueue_all, &many(), 5_000).await;
    let mut keyed = many();
    keyed.push(array(&|n| format!("\"key {n}\"")));
    fixture.check_with("BEGIN", state, "enqueue_all_keys", enqueue_all_keys, &keyed, 5_000).await;
    // This statement is rare and may scan a small table, so it is checked with the store's settings.
    fixture.check_with(&fixture.begin, state, "forget_key", forget_key, &vec![text("key")], FEW_PAGES).await;
    let seen = vec![text("c"), text("77")];
    fixture.check_with("BEGIN", state, "first_time", first_time, &seen, FEW_PAGES).await;
}
