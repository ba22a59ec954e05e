//! Rows that go past the trigger.

use posthaste_test_macros::matrix;

use crate::support::{EVENTS, Fixture, field};

#[track_caller]
fn expect(db: &Fixture, start: &str) {
    let findings = db.findings();
    assert!(findings.starts_with(start), "{findings}");
}

const PLAIN: &str =
    "--from events --id-column id --topic-column topic --key-column account --payload-column body";

fn insert(topic: &str) -> String {
    format!("INSERT INTO events (topic, account) VALUES ('{topic}', 'a')")
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn doctor_finds_a_missed_row_and_adopt_publishes_it(db: &Fixture) {
    db.create_events("events");
    for (options, first) in [(EVENTS, ""), (PLAIN, "--no-backlog")] {
        db.execute("INSERT INTO events (topic, state) VALUES ('earlier', 'sent')");
        db.adopt(&format!("{options} {first}"));
        expect(db, "ok");
        db.bypass_triggers(&insert("missed"));
        db.execute(&insert("forwarded"));
        expect(db, "error \"1 row of");
        assert_eq!([0, 1].map(|_| db.adopt(options)["imported"].clone()), [1, 0]);
        expect(db, "ok");
        db.bypass_triggers(&insert("left"));
        let result = db.run_line(&format!("adopt {options} --no-backlog"));
        assert!(result.code == 0 && result.stderr.contains("leaves them unpublished"), "{result:?}");
        expect(db, "ok");
        assert_eq!(field(&db.drain(), "event_type"), ["forwarded", "missed"]);
        db.adopt("--from events --undo");
    }
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn skipped_and_expired_rows_are_not_missed(db: &Fixture) {
    db.create_events("events");
    db.execute(&insert("skipped"));
    db.adopt(&format!("{PLAIN} --no-backlog --keep-rows"));
    db.execute(&insert("expired"));
    db.execute("DELETE FROM outbox_key");
    expect(db, "ok");
    db.execute(&insert("forwarded"));
    expect(db, "ok");
    db.bypass_triggers(&insert("missed"));
    expect(db, "error \"1 row of");
    assert_eq!(db.adopt(PLAIN)["imported"], 1);
    expect(db, "ok");
    assert_eq!(field(&db.drain(), "event_type"), ["expired", "forwarded", "missed"]);
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn missed_rows_among_skipped_random_ids_are_counted(db: &Fixture) {
    db.execute("CREATE TABLE t (id VARCHAR(9) PRIMARY KEY, payload TEXT)");
    db.execute("INSERT INTO t (id) VALUES ('m'), ('z')");
    db.adopt("--from t --event-type e --no-backlog");
    db.execute("INSERT INTO t (id) VALUES ('a'), ('b')");
    db.execute("DELETE FROM outbox_key");
    expect(db, "ok");
    db.bypass_triggers("INSERT INTO t (id) VALUES ('c')");
    assert_eq!(db.adopt("--from t --event-type e")["imported"], 0);
    expect(db, "error \"1 row of");
    assert_eq!(db.adopt("--from t --event-type e --backlog")["imported"], 3);
    expect(db, "ok");
}

/// Inserts a row, and writes its first status back as an ORM does.
fn save_twice(db: &Fixture, topic: &str) {
    db.execute(&insert(topic));
    db.execute(&format!("UPDATE events SET state = 'new' WHERE topic = '{topic}'"));
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn a_row_that_is_saved_twice_is_published_once(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    save_twice(db, "expired");
    db.execute("DELETE FROM outbox_key");
    expect(db, "ok");

    save_twice(db, "twice");
    db.execute(&insert("later"));
    expect(db, "warning \"forwarded rows");
    db.bypass_triggers(&insert("missed"));
    expect(db, "error \"1 row of");
    assert_eq!([0, 1].map(|_| db.adopt(EVENTS)["imported"].clone()), [1, 0]);
    assert_eq!(field(&db.drain(), "event_type"), ["expired", "twice", "later", "missed"]);

    db.execute("DELETE FROM outbox_key");
    assert_eq!(db.value("SELECT count(*) FROM events WHERE topic = 'twice'"), "0");
    expect(db, "ok");
}

#[matrix(sqlite, extended(postgres, mysql))]
fn a_new_table_that_reuses_ids_loses_no_row(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    db.execute(&insert("old"));
    db.execute("DROP TABLE events");
    db.create_events("events");
    db.execute(&insert("new"));

    db.adopt(EVENTS);
    assert_eq!(field(&db.drain(), "event_type"), ["old", "new"]);
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn undoing_tells_how_to_restore_lost_marks(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    save_twice(db, "twice");
    db.bypass_triggers(&insert("missed"));

    let warnings = db.run_line("adopt --from events --undo").stderr;
    db.execute(warnings.lines().find_map(|line| line.split_once("to mark them, run: ")).unwrap().1);
    db.adopt(EVENTS);
    assert_eq!(field(&db.drain(), "event_type"), ["twice", "missed"]);
}
