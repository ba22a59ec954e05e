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

/// Creates the table `t` with UUID ids, and returns the options that adopt it.
fn create_with_uuids(db: &Fixture) -> &'static str {
    let id = db.pick("BLOB", "uuid", "BINARY(16)");
    db.execute(&format!(
        "CREATE TABLE t (id {id} PRIMARY KEY, topic TEXT, payload TEXT, state VARCHAR(9) DEFAULT 'new')"
    ));
    "--from t --id-column id --topic-column topic --status-column state --sent-value sent --keep-rows"
}

fn insert_with_uuid(db: &Fixture, number: u8) -> String {
    format!("INSERT INTO t (id, topic) VALUES ({}, '{number}')", db.uuid(number).0)
}

fn save_uuid_twice(db: &Fixture, number: u8) {
    db.execute(&insert_with_uuid(db, number));
    db.execute(&format!("UPDATE t SET state = 'new' WHERE topic = '{number}'"));
}

fn age_receipts(db: &Fixture) {
    let long_ago = db.pick("1", "'2020-01-01'", "'2020-01-01'");
    db.execute(&format!("UPDATE outbox_key SET created_at = {long_ago}"));
}

/// Checks that one row in doubt is reported, and is imported only with `--backlog`.
#[track_caller]
fn expect_one_row_in_doubt(db: &Fixture, options: &str) {
    for _ in 0..2 {
        let result = db.run_line(&format!("adopt {options}"));
        assert!(result.code == 0 && result.stderr.contains("imported only with --backlog"), "{result:?}");
        expect(db, "warning \"1 unsent row of");
    }
    assert_eq!(db.adopt(&format!("{options} --backlog"))["imported"], 1);
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn a_lost_mark_hides_no_missed_row_among_kept_uuids(db: &Fixture) {
    let options = create_with_uuids(db);
    db.adopt(options);

    for first in [1, 4] {
        save_uuid_twice(db, first);
        db.bypass_triggers(&insert_with_uuid(db, first + 1));
        db.bypass_triggers(&insert_with_uuid(db, first + 2));
        expect(db, "error \"2 rows of");
        assert_eq!([0, 1].map(|_| db.adopt(options)["imported"].clone()), [2, 0]);
        expect(db, "ok");
    }

    save_uuid_twice(db, 7);
    db.execute("DELETE FROM outbox_key");
    expect(db, "ok");
    assert_eq!(db.adopt(options)["imported"], 0);
    assert_eq!(db.value("SELECT count(*) FROM t"), "7");
    assert_eq!(field(&db.drain_by_event_type(), "event_type"), ["1", "2", "3", "4", "5", "6", "7"]);

    db.execute(&insert_with_uuid(db, 8));
    db.adopt("--from t --undo");
    db.execute("UPDATE t SET state = 'new'");
    db.execute("DELETE FROM outbox_key");
    assert_eq!(db.value("SELECT count(*) FROM t WHERE state = 'sent'"), "0");
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn a_kept_row_that_precedes_all_receipts_is_imported_only_on_request(db: &Fixture) {
    db.create_events("events");
    db.adopt(&format!("{EVENTS} --keep-rows"));
    save_twice(db, "expired");
    db.execute("DELETE FROM outbox_key");
    save_twice(db, "recent");

    expect_one_row_in_doubt(db, EVENTS);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn the_history_of_kept_uuids_is_imported_only_on_request(db: &Fixture) {
    let options = create_with_uuids(db);
    db.adopt(options);
    save_uuid_twice(db, 1);
    db.execute("DELETE FROM outbox_key");
    save_uuid_twice(db, 2);
    age_receipts(db);

    expect_one_row_in_doubt(db, options);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn an_old_lost_mark_that_is_recorded_in_time_hides_no_missed_uuid(db: &Fixture) {
    let options = create_with_uuids(db);
    db.adopt(options);
    save_uuid_twice(db, 1);
    age_receipts(db);
    db.adopt(options);
    db.bypass_triggers(&insert_with_uuid(db, 2));

    expect(db, "error \"1 row of");
    assert_eq!(db.adopt(options)["imported"], 1);
}

/// Replaces a table with a copy, as SQLite's manual advises for a schema change.
fn rebuild(db: &Fixture, table: &str) {
    let definition = db.value(&format!("SELECT sql FROM sqlite_master WHERE name = '{table}'"));
    db.execute(&format!("CREATE TABLE rebuilt ({}", definition.split_once('(').unwrap().1));
    db.execute(&format!("INSERT INTO rebuilt SELECT * FROM {table}"));
    db.execute(&format!("DROP TABLE {table}"));
    db.execute(&format!("ALTER TABLE rebuilt RENAME TO {table}"));
}

#[test]
fn a_sqlite_table_with_kept_uuids_and_lost_marks_can_be_rebuilt() {
    let db = &Fixture::new();
    let options = create_with_uuids(db);
    db.adopt(options);
    save_uuid_twice(db, 1);
    db.adopt(options);
    save_uuid_twice(db, 2);

    rebuild(db, "t");
    db.execute("DELETE FROM outbox_key");
    db.execute(&insert_with_uuid(db, 3));
    db.adopt(options);
    assert_eq!(field(&db.drain_by_event_type(), "event_type"), ["1", "2", "3"]);

    db.adopt("--from t --undo");
    assert_eq!(db.value("SELECT count(*) FROM sqlite_master WHERE instr(sql, 'posthaste:adopted:')"), "0");
}

#[test]
fn a_sqlite_table_that_starts_to_keep_rows_with_lost_marks_can_be_rebuilt() {
    let db = &Fixture::new();
    db.create_events("events");
    record_lost_marks(db);
    db.adopt(&format!("{EVENTS} --keep-rows"));
    db.execute("DELETE FROM outbox_key");
    assert_eq!(db.adopt(EVENTS)["imported"], 0);

    rebuild(db, "events");
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn kept_rows_that_lost_their_marks_long_ago_are_named_but_not_repeated(db: &Fixture) {
    db.create_events("events");
    db.adopt(&format!("{EVENTS} --keep-rows"));
    save_twice(db, "expired");
    db.execute("DELETE FROM outbox_key");
    save_twice(db, "old");
    age_receipts(db);
    save_twice(db, "recent");
    db.bypass_triggers(&insert("missed"));

    expect(db, "error \"1 row of");
    db.adopt(EVENTS);
    assert_eq!(field(&db.drain(), "event_type"), ["expired", "old", "recent", "missed"]);
    expect(db, "warning \"1 unsent row of");
}

fn drop_sqlite_trigger(db: &Fixture) {
    db.execute(&format!("DROP TRIGGER {}_forward", db.value("SELECT name FROM outbox_adopted")));
}

#[test]
fn rows_with_ids_that_sqlite_has_reused_are_imported() {
    for (has_lost_marks, do_receipts_expire) in [(false, false), (false, true), (true, false), (true, true)] {
        let db = &Fixture::new();
        db.create_events("events");
        db.adopt(EVENTS);
        db.execute(&insert("kept"));
        save_twice(db, "deleted");
        save_twice(db, "deleted");
        if has_lost_marks {
            db.adopt(EVENTS);
        }
        db.drain();

        drop_sqlite_trigger(db);
        db.execute("DELETE FROM events WHERE topic = 'deleted'");
        db.execute(&insert("first"));
        db.execute(&insert("second"));
        if do_receipts_expire {
            db.execute("DELETE FROM outbox_key");
        }

        let result = db.run_line(&format!("adopt {EVENTS}"));
        assert_eq!(field(&db.drain(), "event_type"), ["first", "second"], "{result:?}");
        assert!(do_receipts_expire || result.stderr.contains("inbox may discard"), "{result:?}");
        expect(db, "ok");
    }
}

#[test]
fn a_missing_trigger_repeats_no_row_whose_id_cannot_be_reused() {
    let db = &Fixture::new();
    let options = create_with_uuids(db);
    db.adopt(options);
    db.execute(&insert_with_uuid(db, 1));
    db.execute("UPDATE t SET state = 'new'");
    drop_sqlite_trigger(db);
    db.execute(&insert_with_uuid(db, 2));

    db.adopt(options);
    assert_eq!(field(&db.drain_by_event_type(), "event_type"), ["1", "2"]);
}

#[test]
fn without_a_status_a_warning_tells_how_to_publish_reused_ids() {
    let db = &Fixture::new();
    db.create_events("events");
    db.adopt(PLAIN);
    db.execute(&insert("deleted"));
    drop_sqlite_trigger(db);
    db.execute("DELETE FROM events");
    db.execute(&insert("new"));

    let result = db.run_line(&format!("adopt {PLAIN}"));
    assert!(result.stderr.contains("with --undo, and then with --backlog"), "{result:?}");
    db.adopt("--from events --undo");
    db.adopt(&format!("{PLAIN} --backlog"));
    assert_eq!(field(&db.drain(), "event_type"), ["deleted", "new"]);
}

/// Adopts `events` again after a row was saved twice.
fn record_lost_marks(db: &Fixture) {
    db.adopt(EVENTS);
    save_twice(db, "first");
    db.adopt(EVENTS);
}

#[matrix(postgres, extended(mysql, mariadb))]
fn a_row_that_is_saved_twice_and_cannot_be_deleted_is_not_repeated(db: &Fixture) {
    db.create_events("events");
    let refusal = if db.is_mysql() {
        "SIGNAL SQLSTATE '45000'"
    } else {
        db.execute(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'kept'; END$$",
        );
        "EXECUTE FUNCTION refuse()"
    };
    db.execute(&format!("CREATE TRIGGER audit BEFORE DELETE ON events FOR EACH ROW {refusal}"));
    record_lost_marks(db);

    save_twice(db, "second");
    db.execute("DELETE FROM outbox_key");
    assert_eq!(db.adopt(EVENTS)["imported"], 0);
}

#[matrix(postgres, extended(mysql), slow(mariadb))]
fn restoring_the_trigger_repeats_nothing_if_every_row_is_saved_twice(db: &Fixture) {
    db.create_events("events");
    record_lost_marks(db);
    db.execute("DELETE FROM outbox_key");
    save_twice(db, "second");

    let name = db.value("SELECT name FROM outbox_adopted");
    db.execute(&format!("DROP TRIGGER {name}_forward {}", db.pick("", "ON events", "")));
    if db.is_mysql() {
        // This separate trigger would mark the missed row as sent.
        db.execute(&format!("DROP TRIGGER {name}_mark"));
    }
    db.execute(&insert("missed"));

    db.adopt(EVENTS);
    assert_eq!(field(&db.drain(), "event_type"), ["first", "second", "missed"]);
}

#[matrix(sqlite, extended(postgres, mysql))]
fn a_record_of_lost_marks_hides_no_row_of_a_new_table(db: &Fixture) {
    db.create_events("events");
    record_lost_marks(db);
    db.execute("DROP TABLE events");
    db.create_events("events");
    db.execute(&insert("new"));

    db.adopt(EVENTS);
    assert_eq!(field(&db.drain(), "event_type"), ["first", "new"]);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn renaming_the_table_repeats_no_row_that_was_saved_twice(db: &Fixture) {
    db.create_events("events");
    record_lost_marks(db);
    save_twice(db, "second");
    save_twice(db, "third");
    db.execute("ALTER TABLE events RENAME TO moved");
    db.execute("DELETE FROM outbox_key");

    assert_eq!(db.adopt(&EVENTS.replace("events", "moved"))["imported"], 0);
}

/// Publishes a row, replaces the table with one whose unsent row has the same id, and returns what is published next.
fn publish_from_a_new_table(db: &Fixture, table: &str, id_type: &str, id: &str) -> Vec<serde_json::Value> {
    let create = format!(
        "CREATE TABLE {table} (id {id_type} PRIMARY KEY, topic TEXT, payload TEXT, state VARCHAR(9))"
    );
    let insert = |topic| format!("INSERT INTO {table} (id, topic, state) VALUES ({id}, '{topic}', 'new')");
    let options = format!("--from {table} --topic-column topic --status-column state --sent-value sent");
    db.execute(&create);
    db.adopt(&options);
    db.execute(&insert("old"));
    assert_eq!(field(&db.drain(), "event_type"), ["old"]);

    db.execute(&format!("DROP TABLE {table}"));
    db.execute(&create);
    db.execute(&insert("new"));
    db.adopt(&options);
    db.drain()
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn a_new_table_with_decimal_or_text_ids_loses_no_row(db: &Fixture) {
    for (table, id_type, id) in [("decimals", "NUMERIC(19)", "1"), ("texts", "VARCHAR(40)", "'event-1'")] {
        let published = publish_from_a_new_table(db, table, id_type, id);
        assert_eq!(field(&published, "event_type"), ["new"], "{table}");
    }
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn a_new_table_repeats_no_row_with_the_same_uuid(db: &Fixture) {
    let uuid = "'0199a3c4-5d6e-7f80-9a1b-2c3d4e5f6a7b'";
    for (table, id_type, id) in [
        ("hyphens", "VARCHAR(40)", uuid.to_owned()),
        ("digits", "CHAR(32)", uuid.replace('-', "")),
        ("native", db.pick("BLOB", "uuid", "BINARY(16)"), db.uuid(1).0),
    ] {
        assert!(publish_from_a_new_table(db, table, id_type, &id).is_empty(), "{table}");
    }
}
