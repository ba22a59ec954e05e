//! Rows that go past the trigger.

use super::client::{Db, EVENTS, field};

#[track_caller]
fn expect(db: &Db, start: &str) {
    let findings = db.findings();
    assert!(findings.starts_with(start), "{findings}");
}

const PLAIN: &str =
    "--from events --id-column id --topic-column topic --key-column account --payload-column body";

fn insert(topic: &str) -> String {
    format!("INSERT INTO events (topic, account) VALUES ('{topic}', 'a')")
}

pub(super) fn doctor_finds_a_missed_row_and_adopt_publishes_it(db: &Db) {
    db.create_events("events");
    for (options, first) in [(EVENTS, ""), (PLAIN, "--no-backlog")] {
        db.sql("INSERT INTO events (topic, state) VALUES ('earlier', 'sent')");
        db.adopt(&format!("{options} {first}"));
        expect(db, "ok");
        db.bypass_triggers(&insert("missed"));
        db.sql(&insert("forwarded"));
        expect(db, "error \"1 row of");
        assert_eq!([0, 1].map(|_| db.adopt(options)["imported"].clone()), [1, 0]);
        expect(db, "ok");
        db.bypass_triggers(&insert("left"));
        let result = db.run(&format!("adopt {options} --no-backlog"));
        assert!(result.code == 0 && result.stderr.contains("leaves them unpublished"), "{result:?}");
        expect(db, "ok");
        assert_eq!(field(&db.fixture.drain(), "event_type"), ["forwarded", "missed"]);
        db.adopt("--from events --undo");
    }
}

pub(super) fn skipped_and_expired_rows_are_not_missed(db: &Db) {
    db.create_events("events");
    db.sql(&insert("skipped"));
    db.adopt(&format!("{PLAIN} --no-backlog --keep-rows"));
    db.sql(&insert("expired"));
    db.sql("DELETE FROM outbox_key");
    expect(db, "ok");
    db.sql(&insert("forwarded"));
    expect(db, "ok");
    db.bypass_triggers(&insert("missed"));
    expect(db, "error \"1 row of");
    assert_eq!(db.adopt(PLAIN)["imported"], 1);
    expect(db, "ok");
    assert_eq!(field(&db.fixture.drain(), "event_type"), ["expired", "forwarded", "missed"]);
}

pub(super) fn missed_rows_among_skipped_random_ids_are_counted(db: &Db) {
    db.sql("CREATE TABLE t (id VARCHAR(9) PRIMARY KEY, payload TEXT)");
    db.sql("INSERT INTO t (id) VALUES ('m'), ('z')");
    db.adopt("--from t --event-type e --no-backlog");
    db.sql("INSERT INTO t (id) VALUES ('a'), ('b')");
    db.sql("DELETE FROM outbox_key");
    expect(db, "ok");
    db.bypass_triggers("INSERT INTO t (id) VALUES ('c')");
    assert_eq!(db.adopt("--from t --event-type e")["imported"], 0);
    expect(db, "error \"1 row of");
    assert_eq!(db.adopt("--from t --event-type e --backlog")["imported"], 3);
    expect(db, "ok");
}
