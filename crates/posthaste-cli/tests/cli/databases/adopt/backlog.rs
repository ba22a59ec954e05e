//! The import of unsent rows.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use posthaste_test_macros::{matrix, slow_repeat};
use serde_json::json;

use crate::support::{EVENTS, Fixture, field, json_lines, through_branches, until};

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn delays_and_dead_letters_are_imported_once(db: &Fixture) {
    db.create_events("events");
    db.execute(
        "INSERT INTO events (topic, account, state, due, error) VALUES ('sent', 'a', 'sent', NULL, NULL), \
         ('dead', 'a', 'dead', NULL, 'no route'), ('old', 'a', 'new', NULL, NULL), ('claimed', 'a', 'sending', NULL, NULL), \
         ('delayed', 'b', 'new', '2200-01-01', NULL)",
    );
    assert_eq!(db.adopt(&format!("{EVENTS} --dry-run"))["imported"], 4);
    assert!(!db.run_line("doctor").stdout.contains("adoption"));
    let result = db.adopt(EVENTS);
    assert_eq!((&result["imported"], &result["dead"]), (&json!(4), &json!(1)));
    db.execute("INSERT INTO events (topic, account, state) VALUES ('new', 'a', 'new'), ('blocked', 'b', 'new'), ('seed', 'a', 'sent')");
    assert_eq!(db.adopt(EVENTS)["changed"], false);
    assert_eq!(db.value("SELECT count(*) FROM events WHERE state <> 'sent'"), "0");
    assert_eq!(field(&db.drain(), "event_type"), ["old", "claimed", "new"]);
    assert_eq!(field(&db.list(&["--state", "dead"]), "last_error"), ["no route"]);
    db.run_line("retry --state scheduled").succeeded();
    assert_eq!(field(&db.drain(), "event_type"), ["delayed", "blocked"]);
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
#[slow_repeat(through_branches)]
fn an_open_transaction_postpones_the_switch(db: &Fixture) {
    db.create_events("events");
    let mut producer = db.connect();
    producer.execute("BEGIN");
    producer.execute("INSERT INTO events (topic, account) VALUES ('open', 'a')");
    db.run_line(&format!("adopt {EVENTS} --wait 1ms")).failed_with(1, &["holds a lock", "again"]);
    thread::scope(|scope| {
        let adoption = scope.spawn(|| db.adopt(EVENTS));
        producer.execute("INSERT INTO events (topic, account) VALUES ('still open', 'a')");
        producer.execute("COMMIT");
        assert_eq!(adoption.join().unwrap()["imported"], 2);
    });
    producer.execute("INSERT INTO events (topic, account) VALUES ('after', 'a')");
    assert_eq!(field(&db.drain(), "event_type"), ["open", "still open", "after"]);
}

/// Stops the producers, also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[matrix(extended(postgres), slow(sqlite, mysql, mariadb))]
fn a_killed_import_under_load_loses_and_reorders_nothing(db: &Fixture) {
    db.create_events("events");
    let rows: Vec<_> = (0..3_000).map(|n| format!("('e', 'k{}')", n % 30)).collect();
    db.execute(&format!("INSERT INTO events (topic, account) VALUES {}", rows.join(", ")));
    let output = db.path("published");
    let relay = db.start_into(&["relay", "--to=stdout", "--quiet"], std::fs::File::create(&output).unwrap());
    let (stop, mut observer) = (AtomicBool::new(false), db.connect());
    let mut count =
        |table: &str| observer.value(&format!("SELECT count(*) FROM {table}")).parse::<usize>().unwrap();
    thread::scope(|scope| {
        let _stop = Stop(&stop);
        // Each producer has its own keys, so a key's transactions do not overlap.
        for first in [0, 10, 20] {
            let stop = &stop;
            scope.spawn(move || {
                let mut producer = db.connect();
                for key in (first..first + 10).cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
                    producer.execute(db.pick("BEGIN IMMEDIATE", "BEGIN", "BEGIN"));
                    producer.execute(&format!(
                        "INSERT INTO events (topic, account) VALUES ('e', 'k{key}'), ('e', 'k{key}')"
                    ));
                    producer.execute(if key % 10 == 9 { "ROLLBACK" } else { "COMMIT" });
                    thread::park_timeout(std::time::Duration::from_millis(10));
                }
            });
        }
        let first = db.start(&format!("adopt {EVENTS}").split_whitespace().collect::<Vec<_>>());
        until("the import has begun", || count("outbox") > 0);
        drop(first);
        db.adopt(EVENTS);
        let at_switch = count("events");
        until("rows are forwarded", || count("events") > at_switch + 100);
    });
    let written = count("events");
    until("everything is published", || count("outbox WHERE status = 1") >= written);
    relay.signal("TERM");
    relay.end();
    let published = json_lines(&std::fs::read_to_string(output).unwrap());
    let ids = field(&published, "idempotency_key");
    assert_eq!((ids.len(), ids.iter().collect::<HashSet<_>>().len()), (written, written));
    let mut last = BTreeMap::new();
    for (key, id) in field(&published, "aggregate_id").into_iter().zip(ids) {
        let id: u64 = id.parse().unwrap();
        assert!(last.insert(key, id) < Some(id), "{id} of {key} is out of order");
    }
}
