//! Checks that every hot statement uses its index, regardless of the table's contents and statistics.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts, OptsBuilder, Row};
use posthaste::ops::store::{ScanRequest, Source};
use uuid::Uuid;

use crate::options::MySqlOptions;
use crate::schema::layout;
use crate::table::value::{
    Literal, after_id, created_ts, int, limit, list, position, primary_key, time, uuid,
};
use crate::table::{Order, Statement};
use posthaste::dialect::MySqlTable;

const URLS: [(&str, &str); 2] = [
    ("POSTHASTE_TEST_MYSQL", "mysql://root@127.0.0.1:33069/mysql"),
    ("POSTHASTE_TEST_MARIADB", "mysql://root@127.0.0.1:3306/mysql"),
];

fn ids() -> Vec<Uuid> {
    (0..300_u128).map(|n| Uuid::from_u128(0x018C_C251_F400_7000_8000_0000_0000_0000 + n * 7)).collect()
}

/// Parses the statement in a `.sql` file, by its path in `src`.
fn load(path: &str) -> Statement {
    let template = std::fs::read_to_string(format!("{}/src/{path}.sql", env!("CARGO_MANIFEST_DIR"))).unwrap();
    Statement::new(&MySqlTable::parse("outbox").unwrap(), &template)
}

/// The hot statements with values, and the indexes that each may use on the outbox.
fn statements(order: Order) -> Vec<(&'static str, String, &'static [&'static str])> {
    let raw = |sql: &str| Literal::raw(sql);
    let lanes = ("lanes", list((0..64).map(int)));
    let named = [("ids", list(ids().into_iter().map(uuid))), ("from", int(0)), ("until", int(i64::MAX / 2))];
    let rows = ("rows", list(ids().into_iter().map(primary_key)));
    let arms = |arm: &Statement| {
        let arm = |lane| {
            order.bind(
                arm,
                &[
                    ("scan", int(0)),
                    ("lane", int(lane)),
                    ("limit", limit(100)),
                    ("range", order.between(Some(position(1, Uuid::nil())), None)),
                    ("key_columns", raw("")),
                    ("hashes", raw("1, 2")),
                ],
            )
        };
        raw(&(0..64).map(arm).collect::<Vec<_>>().join(" UNION ALL "))
    };
    let (largest, all) = (("max_payload", limit(16_384)), ("wanted", raw("TRUE")));
    let wanted = [rows.clone(), largest, all, ("with_blocker", int(1))];
    let outcomes = ids().into_iter().map(|id| {
        format!(
            "SELECT {} AS id, {} AS created_ts, 2 AS kind, 1 AS attempts, 5 AS wait, 'x' AS error",
            uuid(id).as_sql(),
            created_ts(id)
        )
    });
    let outcomes = raw(&outcomes.collect::<Vec<_>>().join(" UNION ALL "));
    let retention =
        [("status", int(1)), ("after", after_id(Uuid::nil())), ("age", int(1)), ("limit", limit(1_000))];
    let scan_of = |source| {
        let mut request = ScanRequest::default();
        request.source = source;
        order.bind(&load("ops/search"), &crate::ops::search::values(&request, Some(ids()[7])))
    };
    let one = ids()[0];
    let mut all: Vec<(_, _, &[&str])> = vec![
        (
            "probe_lanes",
            load("read/snapshot/probe_lanes").bind(std::slice::from_ref(&lanes)),
            &["posthaste_ready"],
        ),
        ("any_scheduled", load("read/snapshot/any_scheduled").text(), &["posthaste_held"]),
        ("lane_revisions", load("read/snapshot/lane_revisions").bind(&[lanes]), &["posthaste_ready"]),
        (
            "ready_entries",
            arms(&load("read/snapshot/ready_entries")).as_sql().to_owned(),
            &["posthaste_ready"],
        ),
        ("due_by_time", arms(&load("read/snapshot/due_by_time")).as_sql().to_owned(), &["posthaste_ready"]),
        (
            "scheduled_by_key",
            arms(&load("read/snapshot/scheduled_by_key")).as_sql().to_owned(),
            &["posthaste_held"],
        ),
        ("load_payloads", load("read/rows/load_payloads").bind(&named), &["PRIMARY"]),
        (
            "pending_entries",
            order.bind(&load("read/pending_entries"), &[("limit", limit(4_096))]),
            &["posthaste_ready"],
        ),
        ("load_rows", order.bind(&load("read/rows/load_rows"), &wanted), &["PRIMARY", "posthaste_held"]),
        ("mark_processed", load("settle/mark_processed").bind(std::slice::from_ref(&rows)), &["PRIMARY"]),
        ("delete_settled", load("settle/delete_settled").bind(std::slice::from_ref(&rows)), &["PRIMARY"]),
        ("apply_outcomes", load("settle/apply_outcomes").bind(&[("outcomes", outcomes)]), &["PRIMARY"]),
        (
            "begin_attempt",
            load("settle/begin_attempt").bind(&[
                ("attempts", int(1)),
                ("id", uuid(one)),
                ("created_ts", int(created_ts(one))),
            ]),
            &["PRIMARY"],
        ),
        ("settled_rows", load("maintenance/settled_rows").bind(&retention), &["idx_status_id"]),
        (
            "delete_expired",
            load("maintenance/delete_expired").bind(&[
                rows.clone(),
                retention[0].clone(),
                retention[2].clone(),
            ]),
            &["PRIMARY"],
        ),
        ("redrive", load("ops/repair/redrive").bind(std::slice::from_ref(&rows)), &["PRIMARY"]),
        ("discard", load("ops/repair/discard").bind(&[rows]), &["PRIMARY"]),
        ("list", scan_of(Source::All), &["PRIMARY", "posthaste_held"]),
        ("list dead", scan_of(Source::Dead), &["idx_status_id", "posthaste_held"]),
    ];
    if order == Order::Sequence {
        let reused = load("read/sequence_reused").bind(&[("seq", int(100)), ("since", time(1))]);
        all.push(("sequence_reused", reused.rsplit(';').next().unwrap().to_owned(), &["posthaste_seq"]));
    }
    all
}

/// Whether a statement locks the rows that it examines.
fn locks(name: &str) -> bool {
    [
        "mark_processed",
        "delete_settled",
        "apply_outcomes",
        "begin_attempt",
        "delete_expired",
        "redrive",
        "discard",
    ]
    .contains(&name)
}

async fn check(conn: &mut Conn, order: Order, state: &str) {
    let version: String = conn.query_first("SELECT VERSION()").await.unwrap().unwrap();
    let explain = if version.contains("MariaDB") { "EXPLAIN" } else { "EXPLAIN FORMAT=TRADITIONAL" };
    for (name, statement, indexes) in statements(order) {
        let plan: Vec<Row> = conn.query(format!("{explain} {statement}")).await.unwrap();
        let text = |row: &Row, column: &str| row.get::<Option<String>, _>(column).flatten();
        let mut seen = 0;
        for row in &plan {
            let Some(table) =
                text(row, "table").filter(|it| ["t", "o", "b", "w", "outbox"].contains(&it.as_str()))
            else {
                continue;
            };
            seen += 1;
            let (access, key) = (text(row, "type").unwrap_or_default(), text(row, "key").unwrap_or_default());
            // Listing everything is a scan of the primary key. And if the table is empty at this moment (the server
            // keeps its row count current), a read may as well scan the whole forced index.
            let may_scan = name == "list" || (state == "an empty" && !locks(name));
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
        // There is no plan if the optimizer can tell that no row matches.
        assert!(seen > 0 || state == "an empty", "{version}, {state} table: {name} has no plan: {plan:?}");
    }
}

/// The scripts for a new outbox and for one of the first release.
fn layouts() -> [(String, Order); 2] {
    let new = layout::outbox(&MySqlTable::parse("outbox").unwrap(), &MySqlOptions::new("mysql://h/d"));
    let released = include_str!("../../tests/mysql/support/released.sql").replace("{payload}", "JSON") + &new;
    [(new, Order::Sequence), (released, Order::Time)]
}

#[tokio::test]
async fn hot_statements_use_their_indexes_on_empty_and_full_tables() {
    for ((variable, default), (create, order)) in
        URLS.into_iter().flat_map(|url| layouts().map(|it| (url, it)))
    {
        let url = std::env::var(variable).unwrap_or_else(|_| default.to_owned());
        let opts = OptsBuilder::from_opts(Opts::from_url(&url).unwrap()).prefer_socket(false);
        let mut conn = Conn::new(opts).await.unwrap();
        let database = format!("posthaste_test_{}", Uuid::new_v4().simple());
        conn.query_drop(format!("CREATE DATABASE {database}; USE {database}")).await.unwrap();
        let table = MySqlTable::parse("outbox").unwrap();
        let scripts = [create, layout::destinations(&table)];
        for statement in scripts.iter().flat_map(|script| layout::statements(script)) {
            conn.query_drop(statement).await.unwrap();
        }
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
