//! Query plan tests: every frequent statement uses its intended index, whatever the table's statistics are.

use posthaste::dialect::SqliteTable;
use posthaste::ops::store::Source;
use rusqlite::Connection;

use crate::ops::search;
use crate::schema;

/// Statement templates and their expected plans.
fn expected() -> Vec<(&'static str, &'static [&'static str])> {
    const BY_SEQ: &[&str] = &["SEARCH outbox USING INTEGER PRIMARY KEY (rowid=?)"];
    vec![
        (include_str!("../table/schema_version.sql"), &["SEARCH outbox_migrations"]),
        (
            include_str!("../read/scan_unscheduled.sql"),
            &["SEARCH outbox USING INDEX outbox_ready (status=? AND rowid>? AND rowid<?)"],
        ),
        (
            include_str!("../read/due_by_time.sql"),
            &[
                "MERGE (UNION ALL)",
                "LEFT",
                "SEARCH outbox USING INDEX outbox_waiting (next_attempt_at=? AND rowid>?)",
                "RIGHT",
                "SEARCH outbox USING INDEX outbox_waiting (next_attempt_at>? AND next_attempt_at<?)",
            ],
        ),
        (
            include_str!("../read/scheduled_by_key.sql"),
            &[
                "SEARCH outbox USING INDEX outbox_held (aggregate_type=? AND aggregate_id=? AND rowid>?)",
                "SCALAR SUBQUERY 1",
                "SEARCH outbox USING INTEGER PRIMARY KEY (rowid=?)",
                "SCALAR SUBQUERY 2",
                "SEARCH outbox USING INTEGER PRIMARY KEY (rowid=?)",
            ],
        ),
        (include_str!("../read/load_row.sql"), BY_SEQ),
        (
            include_str!("../table/has_blockers.sql"),
            &["SCAN CONSTANT ROW", "SCALAR SUBQUERY 1", "SCAN outbox USING INDEX outbox_held"],
        ),
        (
            include_str!("../ops/inspect/first_blocker.sql"),
            &["SEARCH outbox USING INDEX outbox_held (aggregate_type=? AND aggregate_id=? AND rowid<?)"],
        ),
        (include_str!("../settle/mark_processed.sql"), BY_SEQ),
        (include_str!("../settle/mark_scheduled_processed.sql"), BY_SEQ),
        (include_str!("../settle/delete_pending.sql"), BY_SEQ),
        (include_str!("../settle/schedule_retry.sql"), BY_SEQ),
        (include_str!("../settle/mark_dead.sql"), BY_SEQ),
        (include_str!("../settle/set_attempts.sql"), BY_SEQ),
        (
            include_str!("../maintenance/scan_range.sql"),
            &["SEARCH outbox USING INTEGER PRIMARY KEY (rowid>?)"],
        ),
        (include_str!("../table/delete_processed.sql"), BY_SEQ),
        (include_str!("../maintenance/delete_dead.sql"), BY_SEQ),
        (include_str!("../ops/dead_letters/redrive.sql"), BY_SEQ),
        (include_str!("../ops/dead_letters/discard.sql"), BY_SEQ),
        (
            include_str!("../ops/stats/oldest_unscheduled.sql"),
            &["SEARCH outbox USING INDEX outbox_ready (status=?)"],
        ),
        (
            include_str!("../ops/stats/unscheduled_rows.sql"),
            &["SEARCH outbox USING INDEX outbox_ready (status=?)"],
        ),
        (
            include_str!("../ops/stats/scheduled_rows.sql"),
            &["SEARCH outbox USING INDEX outbox_waiting (next_attempt_at>?)"],
        ),
        (include_str!("../ops/repair/cancel.sql"), BY_SEQ),
        (include_str!("../ops/repair/retry.sql"), BY_SEQ),
        (include_str!("../ops/repair/replay.sql"), BY_SEQ),
        (
            include_str!("../ops/search/scan_all.sql"),
            &["SEARCH outbox USING INTEGER PRIMARY KEY (rowid>? AND rowid<?)"],
        ),
        (
            include_str!("../ops/dead_letters/list_dead.sql"),
            &["SEARCH outbox USING INDEX outbox_dead (status=? AND rowid>?)"],
        ),
        (include_str!("../ops/inspect/find_by_id.sql"), &["SEARCH outbox USING INDEX outbox_id (id=?)"]),
    ]
}

fn assert_plans(connection: &Connection, state: &str) {
    for (template, expected) in expected() {
        let statement = table().fill(template);
        let mut explained = connection.prepare(&format!("EXPLAIN QUERY PLAN {statement}")).unwrap();
        let plan: Vec<String> = explained
            .raw_query()
            .mapped(|row| row.get::<_, String>(3))
            .map(|line| line.unwrap().replace("main.", "").replace("COVERING ", ""))
            .collect();
        assert_eq!(plan, expected, "{state}: {statement}");
    }
}

fn table() -> SqliteTable {
    SqliteTable::new("outbox").unwrap()
}

fn migrated() -> Connection {
    let connection = Connection::open_in_memory().unwrap();
    for migration in schema::migrations(&table()) {
        connection.execute_batch(&migration.sql).unwrap();
    }
    connection
}

/// 20,000 rows: mostly processed, then ready, some waiting, some dead.
const FILL: &str = "
    WITH RECURSIVE counter (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM counter WHERE n < 20000)
    INSERT INTO outbox (event_type, aggregate_type, aggregate_id, status, next_attempt_at)
    SELECT 'e', 'order', n % 100,
        CASE WHEN n % 100 = 1 THEN -1 WHEN n < 18000 THEN 1 ELSE 0 END,
        CASE WHEN n % 100 = 1 OR n > 19900 THEN n END
    FROM counter";

#[test]
fn an_empty_table_is_searched_by_index() {
    let connection = migrated();
    assert_plans(&connection, "empty");
}

#[test]
fn a_table_that_was_analysed_while_it_was_empty_is_searched_by_index() {
    let connection = migrated();
    connection
        .execute_batch("INSERT INTO outbox (event_type) VALUES ('e'); DELETE FROM outbox; ANALYZE")
        .unwrap();
    assert_plans(&connection, "analysed while empty");
    connection.execute_batch(FILL).unwrap();
    assert_plans(&connection, "filled after the analysis");
}

#[test]
fn a_full_table_is_searched_by_index() {
    let connection = migrated();
    connection.execute_batch(FILL).unwrap();
    assert_plans(&connection, "filled");
    connection.execute_batch("ANALYZE").unwrap();
    assert_plans(&connection, "filled and analysed");
}

#[test]
fn misleading_statistics_do_not_change_plans() {
    let connection = migrated();
    connection.execute_batch(FILL).unwrap();
    connection.execute_batch("ANALYZE").unwrap();
    connection
        .execute_batch(
            "DELETE FROM sqlite_stat4;
             UPDATE sqlite_stat1 SET stat = '1 1 1 1' WHERE idx IS NULL;
             UPDATE sqlite_stat1 SET stat = '1000000 1000000 1000000 1000000' WHERE idx IS NOT NULL;
             ANALYZE sqlite_schema",
        )
        .unwrap();
    assert_plans(&connection, "misleading statistics");
}

#[test]
fn pending_rows_are_listed_from_both_their_indexes() {
    let connection = migrated();
    connection.execute_batch(FILL).unwrap();
    let [edge, _] = search::queries(&search::Sql::new(&table()), &Source::Pending, true);
    let explained = format!("EXPLAIN QUERY PLAN {edge}");
    let mut explained = connection.prepare(&explained).unwrap();
    let plan: Vec<String> = explained.raw_query().mapped(|row| row.get(3)).map(Result::unwrap).collect();
    let plan = plan.join("\n");
    assert!(plan.contains("outbox_ready (status=? AND rowid>? AND rowid<?)"), "{plan}");
    assert!(plan.contains("outbox_waiting"), "{plan}");
    assert_eq!(plan.matches("USE TEMP B-TREE").count(), 1, "only the waiting rows are sorted: {plan}");
}
