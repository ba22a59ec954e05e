//! The file of `posthaste init` on each database.

use posthaste_test_macros::matrix;
use posthaste_test_support::Receiver;

use crate::no_server::init::{init, with_file};
use crate::support::Fixture;

/// A number that MySQL's JSON layout rounds.
const PAYLOAD: &str = r#"{"z":0.12345678901234567890123,"a":1}"#;

#[matrix(sqlite, postgres, mysql, mariadb, fixture = bare_on)]
fn migrate_and_relay_need_only_the_file(db: &Fixture) {
    let receiver = Receiver::new();
    init(db, &db.url(), &receiver.url("/events")).succeeded();
    let ok = |line: &str| with_file(db, line).succeeded();

    assert!(ok("migrate --dry-run").contains("time-index"));
    ok("migrate");
    assert_eq!(with_file(db, "migrate").stderr, "", "a repeated run has nothing to report");
    db.run_line("migrate --check --add aggregate-index --add idempotency-key-index --add time-index")
        .succeeded();
    assert!(!ok("migrate --print --uninstall").contains("time-index"));

    ok(&format!("enqueue --event-type e --content-type application/json --payload {PAYLOAD}"));
    ok("enqueue --event-type order.paid --aggregate order/7 --header reply-status=413");
    ok("enqueue --event-type order.shipped --aggregate order/7");
    ok("relay --drain");

    let [request] = &receiver.requests()[..] else { panic!("{:?}", receiver.requests()) };
    assert_eq!(request.body, PAYLOAD.as_bytes());
    assert!(request.headers["webhook-signature"].starts_with("v1,"));
    assert!(ok("explain --aggregate order/7 --json").contains("parked"));
}
