//! Expired messages that another transaction has locked.

use mysql_async::prelude::Queryable;
use posthaste_test_macros::matrix;
use serde_json::Value;

use crate::support::{Engine, Fixture, numbered_lines};

/// Seven expired messages, of which the oldest three are locked, and one of those is dead.
fn with_locked_rows(engine: Engine, check: impl FnOnce(&Fixture)) {
    let db = Fixture::many_lanes(engine);
    db.enqueue(&numbered_lines(7, 7));
    db.sql("UPDATE outbox SET status = CASE aggregate_id WHEN '0' THEN -1 ELSE 1 END, processed_at = '2020-01-01'");
    let lock = "SELECT 1 FROM {}.outbox WHERE aggregate_id < '3' FOR UPDATE";
    if engine == Engine::Postgres {
        let _held = db.schema().hold(lock);
        return check(&db);
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut holder =
        runtime.block_on(mysql_async::Conn::from_url(db.url() + "?prefer_socket=false")).unwrap();
    // A scan of the aggregate index would make MariaDB keep the locks of the other rows too.
    let lock = lock.replace("{}.outbox", "outbox FORCE INDEX (PRIMARY)");
    let lock = format!("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; BEGIN; {lock}");
    runtime.block_on(holder.query_drop(lock)).unwrap();
    check(&db);
    runtime.block_on(holder.disconnect()).unwrap();
}

#[matrix(postgres, mysql, mariadb)]
fn purge_and_retention_report_locked_rows(engine: Engine) {
    with_locked_rows(engine, |db| {
        let purge = |options: &[&str]| db.ok(&[&["purge", "--older-than", "1d"], options].concat());
        let limited = purge(&["--limit", "2"]);
        assert!(limited.starts_with("purged 2 messages"), "locked rows use up no limit: {limited}");
        let report: Value = serde_json::from_str(&purge(&["--include-dead", "--json"])).unwrap();
        assert!(report["changed"] == 2 && report["locked"] == 3 && report["complete"] == false, "{report}");
        assert!(purge(&[]).contains("skipped 2 messages"));
        if engine != Engine::Postgres {
            let name = &db.mysql().name;
            let text =
                db.ok(&["cleanup", "--retention", "1d", "--include-dead", "--once", "--lock-name", name]);
            assert!(text.contains("skipped 3 messages"), "{text}");
        }
        let mut relay = db.start(&["relay", "--to", "null", "--upkeep-every", "1s", "--for", "1m"]);
        assert!(relay.wait_for_log("retention skipped").contains("messages=2"));
    });
}
