//! `doctor` on MySQL and MariaDB. Server-wide settings are tested in `connecting::mysql`.

use std::time::Duration;

use mysql_async::prelude::Queryable;
use posthaste_test_macros::{needs, tier};

use super::{enqueue, ok};
use crate::support::{Engine, Fixture, doctor, fix, until_some};

fn databases(options: &[&str]) -> [Fixture; 2] {
    [Engine::MySql, Engine::MariaDb].map(|engine| Fixture::many_lanes_with(engine, options))
}

#[needs(mysql, mariadb)]
#[tier(extended)]
#[test]
fn the_suggested_grants_let_a_user_relay() {
    for db in databases(&[]) {
        enqueue(&db, "e");
        let user = format!("--database-url {}", db.mysql().user("INSERT"));
        fix(&db, &user, "privileges", "error");
        ok(&db, &format!("relay --to null --drain {user}"));
        assert_eq!(db.status()["ready"], 0);
        assert!(!doctor(&db, &user).expect("transactions", "info").contains("GRANT"));
        db.sql(&format!("REVOKE UPDATE ON outbox FROM {}", db.mysql().name));
        assert!(doctor(&db, &user).expect("privileges", "error").contains("`GRANT UPDATE ON"));
    }
}

#[needs(mysql, mariadb)]
#[tier(extended)]
#[test]
fn ordering_and_rewritten_numbers_are_reported() {
    let [mysql, mariadb] = databases(&["--payload", "json"]);
    let binary = Fixture::on(Engine::MySql);
    for (fixture, severity, stored) in
        [(&mysql, "info", "10.5"), (&mariadb, "ok", "10.50"), (&binary, "ok", "10.50")]
    {
        let report = doctor(fixture, "");
        report.expect("ordering", "ok");
        report.expect("payload", severity);
        assert_eq!(
            fixture.show(&fixture.enqueue_one(&["--event-type", "e", "--payload", "10.50"]))["payload"],
            stored
        );
    }
}

#[needs(mysql, mariadb)]
#[tier(extended)]
#[test]
fn missing_partitions_are_a_warning() {
    for db in databases(&[]) {
        db.sql("ALTER TABLE outbox PARTITION BY RANGE (created_ts) (PARTITION p19700102 VALUES LESS THAN (172800), PARTITION pmax VALUES LESS THAN MAXVALUE)");
        let finding = doctor(&db, "").expect("partitions", "warning");
        let command = crate::support::suggested_fix(&finding).trim_start_matches("posthaste ");
        // The default lock is shared by all databases of the server.
        ok(&db, &format!("{command} --lookahead 5d --lock-name {}", db.mysql().name));
        doctor(&db, "").expect("partitions", "ok");
    }
}

#[needs(mysql, mariadb)]
#[tier(extended)]
#[test]
fn an_open_transaction_is_a_warning() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for db in databases(&[]) {
        let mut open =
            runtime.block_on(mysql_async::Conn::from_url(db.url() + "?prefer_socket=false")).unwrap();
        runtime.block_on(open.query_drop("START TRANSACTION WITH CONSISTENT SNAPSHOT")).unwrap();
        until_some("an old transaction", || {
            // InnoDB refreshes its list only after 100 ms without a reader.
            runtime.block_on(async { tokio::time::sleep(Duration::from_millis(250)).await });
            let report = doctor(&db, "--max-transaction-age 0");
            report.find("transactions", "warning")?["fix"].as_str()?.find("KILL")
        });
        runtime.block_on(open.disconnect()).unwrap();
    }
}
