//! Checks that every hot statement uses its index, regardless of the table's contents and statistics.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts, OptsBuilder, Row};
use posthaste::internal::dialect::MySqlTable;
use posthaste::internal::{ScanRequest, Source};
use posthaste_test_macros::{needs, tier};
use posthaste_test_support::shared::{mariadb_url, mysql_url};
use uuid::Uuid;

use crate::options::MySqlOptions;
use crate::schema::layout;
use crate::table::value::{Literal, after_id, created_ts, int, list, position, primary_keys, uuid};
use crate::table::{Order, Statement};

fn ids() -> Vec<Uuid> {
    (0..300_u128).map(|n| Uuid::from_u128(0x018C_C251_F400_7000_8000_0000_0000_0000 + n * 7)).collect()
}

/// Parses the statement in a `.sql` file, by its path in `src`.
fn load(path: &str) -> Statement {
    let template = std::fs::read_to_string(format!("{}/src/{path}.sql", env!("CARGO_MANIFEST_DIR"))).unwrap();
    Statement::new(&MySqlTable::parse("outbox").unwrap(), &template)
}

/// The statements that lock the rows that they examine. Each must use the primary key.
const LOCKING: [&str; 7] = [
    "settle/mark_processed",
    "settle/delete_settled",
    "settle/apply_outcomes",
    "settle/begin_attempt",
    "maintenance/delete_expired",
    "ops/repair/redrive",
    "ops/repair/discard",
];

/// A typical value for each placeholder.
fn values(order: Order) -> Vec<(&'static str, Literal)> {
    let outcome = |id| {
        let created_ts = created_ts(id);
        let id = uuid(id);
        let rest = "2 AS kind, 1 AS attempts, 5 AS wait, 'x' AS error";
        format!("SELECT {} AS id, {created_ts} AS created_ts, {rest}", id.as_sql())
    };
    let outcomes = ids().into_iter().map(outcome).collect::<Vec<_>>().join(" UNION ALL ");
    let range =
        order.around(Some(position(1, Uuid::nil())), Some(position(2_000_000_000_000_000, Uuid::nil())));
    let ranges: Vec<_> = (0..8).map(|lane| format!("(t.lane = {lane} AND {})", range.as_sql())).collect();
    let mut values = vec![
        ("ranges", Literal::raw(ranges.join(" OR "))),
        ("lanes", list((0..64).map(int))),
        ("crowded", int(-1)),
        ("ids", list(ids().into_iter().map(uuid))),
        ("rows", primary_keys(ids())),
        ("id", uuid(ids()[0])),
        ("created_ts", int(created_ts(ids()[0]))),
        ("range", order.between(Some(position(1, Uuid::nil())), None)),
        ("after", after_id(Uuid::nil())),
        ("scan", int(0)),
        ("max_payload", int(16_384)),
        ("key_columns", Literal::raw("")),
        ("history", Literal::raw("")),
        ("hashes", Literal::raw("1, 2")),
        ("wanted", Literal::raw("TRUE")),
        ("outcomes", Literal::raw(outcomes)),
    ];
    values.extend(["with_blocker", "attempts", "status", "age"].map(|name| (name, int(1))));
    values
}

/// The hot statements with values, and the indexes that each may use on the outbox.
fn statements(order: Order) -> Vec<(&'static str, String, &'static [&'static str])> {
    let values = values(order);
    let bind = |path, lane: i32, limit: i32| {
        order.bind(&load(path), &[&values[..], &[("lane", int(lane)), ("limit", int(limit))]].concat())
    };
    let one = |path, limit, indexes: &'static [_]| (path, bind(path, 0, limit), indexes);
    let arms = |path, indexes: &'static [_]| {
        (path, (0..64).map(|lane| bind(path, lane, 100)).collect::<Vec<_>>().join(" UNION ALL "), indexes)
    };
    let scan_of = |source| {
        let mut request = ScanRequest::default();
        request.source = source;
        order.bind(
            &load("ops/search/search"),
            &crate::ops::search::values(&request, Some(position(1_700_000_000_000_000, ids()[7])), false),
        )
    };
    let mut all = vec![
        one("read/snapshot/probe_lanes", 0, &["posthaste_ready"]),
        one("read/snapshot/any_scheduled", 0, &["posthaste_held"]),
        one("read/snapshot/lane_revisions", 0, &["posthaste_ready"]),
        arms("read/snapshot/ready_entries", &["posthaste_ready"]),
        arms("read/rows/load_range", &["posthaste_ready"]),
        one("read/snapshot/scanned_entries", 0, &["posthaste_ready"]),
        arms("read/snapshot/landmark", &["posthaste_ready"]),
        arms("read/snapshot/due_by_time", &["posthaste_ready"]),
        arms("read/snapshot/scheduled_by_key", &["posthaste_held"]),
        one("read/snapshot/undeleted", 0, &["PRIMARY"]),
        one("read/rows/load_payloads", 0, &["PRIMARY"]),
        one("read/rows/find_payloads", 0, &["PRIMARY"]),
        one("read/pending_entries", 4_096, &["posthaste_ready"]),
        one("read/rows/load_rows", 0, &["PRIMARY", "posthaste_held"]),
        one("ops/search/scheduled_ids", 1_000, &["posthaste_ready"]),
        one("maintenance/settled_rows", 1_000, &["idx_status_id"]),
        ("list", scan_of(Source::All), &["PRIMARY", "posthaste_held"]),
        ("list by time", scan_of(Source::TimeIndex), &["posthaste_by_time", "posthaste_held"]),
        ("list dead", scan_of(Source::Dead), &["idx_status_id", "posthaste_held"]),
    ];
    all.extend(LOCKING.map(|path| one(path, 0, &["PRIMARY"])));
    if order == Order::Sequence {
        let probe = load("read/last_row_up_to").bind(&[("seq", int(100))]);
        all.push(("last_row_up_to", probe.rsplit(';').next().unwrap().to_owned(), &["posthaste_seq"]));
    }
    all
}

async fn check(conn: &mut Conn, order: Order, state: &str) {
    let version: String = conn.query_first("SELECT VERSION()").await.unwrap().unwrap();
    let explain = if version.contains("MariaDB") { "EXPLAIN" } else { "EXPLAIN FORMAT=TRADITIONAL" };
    for (name, statement, indexes) in statements(order) {
        let plan: Vec<Row> = conn.query(format!("{explain} {statement}")).await.unwrap();
        let text = |row: &Row, column: &str| row.get::<Option<String>, _>(column).flatten();
        let is_outbox = |table: &String| ["t", "o", "b", "w", "outbox"].contains(&table.as_str());
        let mut seen = 0;
        for row in &plan {
            let Some(table) = text(row, "table").filter(is_outbox) else { continue };
            seen += 1;
            let access = text(row, "type").unwrap_or_default();
            let key = text(row, "key").unwrap_or_default();
            // Listing everything is a scan of the primary key. And if the table is empty at this moment (the server
            // keeps its row count current), a read may as well scan the whole forced index.
            let may_scan = name == "list" || (state == "an empty" && !LOCKING.contains(&name));
            let is_sound = ["range", "ref", "eq_ref", "const"].contains(&access.as_str())
                || (may_scan && access == "index");
            assert!(
                indexes.contains(&key.as_str()) && is_sound,
                "{version}, {state} table, {order:?}: {name} reads {table} by {access} of {key:?}"
            );
            let extra = text(row, "Extra").unwrap_or_default();
            assert!(
                !extra.contains("filesort") && !extra.contains("temporary"),
                "{version}, {state}: {name} {extra}"
            );
        }
        // Without index condition pushdown, the scan reads the uncommitted entries of all later lanes.
        if name.ends_with("lane_revisions") && version.contains("MariaDB") && state == "a large" {
            let mut ranges = plan.iter().filter(|row| text(row, "table").as_deref() == Some("t"));
            let is_bounded = |row| text(row, "Extra").is_some_and(|it| it.contains("index condition"));
            assert!(
                ranges.any(|row| text(row, "type").as_deref() == Some("range") && is_bounded(row)),
                "{plan:?}"
            );
        }
        // There is no plan if the optimizer can tell that no row matches.
        assert!(seen > 0 || state == "an empty", "{version}, {state} table: {name} has no plan: {plan:?}");
    }
}

/// The scripts for an outbox with a sequence and for one without.
fn layouts() -> [(String, Order); 2] {
    let new = layout::outbox(&MySqlTable::parse("outbox").unwrap(), &MySqlOptions::new("mysql://h/d"), "");
    let released = include_str!("../../tests/mysql/support/released.sql").replace("{payload}", "JSON") + &new;
    [(new, Order::Sequence), (released, Order::Time)]
}

#[needs(mysql, mariadb)]
#[tier(extended)]
#[tokio::test]
async fn hot_statements_use_their_indexes_on_empty_and_full_tables() {
    for (url, (create, order)) in
        [mysql_url(), mariadb_url()].iter().flat_map(|url| layouts().map(|it| (url, it)))
    {
        let opts = OptsBuilder::from_opts(Opts::from_url(url).unwrap()).prefer_socket(false);
        let mut conn = Conn::new(opts).await.unwrap();
        let database = format!("posthaste_test_{}", Uuid::new_v4().simple());
        conn.query_drop(format!("CREATE DATABASE {database}; USE {database}")).await.unwrap();
        let table = MySqlTable::parse("outbox").unwrap();
        let scripts = [create, layout::destinations(&table)];
        for statement in scripts.iter().flat_map(|script| layout::statements(script)) {
            conn.query_drop(statement).await.unwrap();
        }
        conn.query_drop("CREATE INDEX posthaste_by_time ON outbox (created_at, id)").await.unwrap();
        conn.query_drop("ANALYZE TABLE outbox").await.unwrap();
        check(&mut conn, order, "an empty").await;
        let values = ids().into_iter().enumerate().map(|(n, id)| {
            format!("({}, 'a', '{}', 'e', '1', {})", uuid(id).as_sql(), n % 9, [0, 1, -1][n % 3])
        });
        let values = values.collect::<Vec<_>>().join(", ");
        let insert =
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status) VALUES";
        conn.query_drop(format!("{insert} {values}")).await.unwrap();
        check(&mut conn, order, "an unanalyzed").await;
        conn.query_drop("ANALYZE TABLE outbox").await.unwrap();
        check(&mut conn, order, "a small").await;
        // MySQL and MariaDB have different names for this limit.
        conn.query_drop("SET SESSION cte_max_recursion_depth = 1000000").await.ok();
        conn.query_drop("SET SESSION max_recursive_iterations = 1000000").await.ok();
        conn.query_drop(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status) \
             WITH RECURSIVE n AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM n WHERE n < 20000) \
             SELECT UNHEX(CONCAT('018CC252', LPAD(HEX(n), 24, '0'))), 'a', n MOD 50, 'e', '1', IF(n MOD 10 = 0, 0, 1) FROM n",
        )
        .await
        .unwrap();
        conn.query_drop("ANALYZE TABLE outbox").await.unwrap();
        check(&mut conn, order, "a large").await;
        conn.query_drop(format!("DROP DATABASE {database}")).await.unwrap();
    }
}
