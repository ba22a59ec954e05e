//! Rows that go past the trigger.

use posthaste_test_macros::matrix;
use serde_json::{Value, json};

use crate::support::{EVENTS, Fixture, field, kept_events};

const PLAIN: &str =
    "--from events --id-column id --topic-column topic --key-column account --payload-column body";

#[track_caller]
fn expect(db: &Fixture, start: &str) {
    let findings = db.findings();
    assert!(findings.starts_with(start), "{findings}");
}

/// Checks that neither the command nor its previews decide about some rows.
#[track_caller]
fn expect_demand(db: &Fixture, options: &str, rows: &str) {
    for preview in ["", "--dry-run", "--print"] {
        db.run_line(&format!("adopt {options} {preview}"))
            .failed_with(2, &[rows, "--backlog", "--no-backlog"]);
    }
}

fn import(db: &Fixture, options: &str) -> Value {
    db.adopt(&format!("{options} --backlog"))["imported"].clone()
}

fn insert(topic: &str) -> String {
    format!("INSERT INTO events (topic, account) VALUES ('{topic}', 'a')")
}

fn drop_triggers(db: &Fixture) {
    let name = db.value("SELECT name FROM outbox_adopted");
    db.execute(&format!("DROP TRIGGER {name}_forward {}", db.pick("", "ON events", "")));
    if db.is_mysql() {
        db.execute(&format!("DROP TRIGGER IF EXISTS {name}_mark"));
    }
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn doctor_finds_a_missed_row_and_adopt_demands_a_choice(db: &Fixture) {
    db.create_events("events");
    for (options, first) in [(EVENTS, ""), (PLAIN, "--no-backlog --delete-rows")] {
        db.adopt(&format!("{options} {first}"));
        expect(db, "ok");
        db.bypass_triggers(&insert("missed"));
        db.execute(&insert("forwarded"));
        expect(db, "error \"1 row of");
        let id = db.value("SELECT id FROM events WHERE topic = 'missed'");
        expect_demand(db, options, &format!("id {id}"));
        assert_eq!([0, 1].map(|_| import(db, options)), [1, 0]);
        expect(db, "ok");

        db.bypass_triggers(&insert("left"));
        let result = db.run_line(&format!("adopt {options} --no-backlog"));
        assert!(result.code == 0 && result.stderr.contains("leaves them unpublished"), "{result:?}");
        expect(db, "ok");
        assert_eq!(db.adopt(options)["changed"], false);
        assert_eq!(field(&db.drain(), "event_type"), ["forwarded", "missed"]);

        db.adopt("--from events --undo");
        db.execute("DELETE FROM events");
    }
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn missed_rows_are_counted_by_status_and_id(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    db.bypass_triggers("INSERT INTO events (id, state) VALUES (9, 'new'), (10, 'new'), (11, NULL)");

    expect_demand(db, EVENTS, "2 with \"new\", ids 9 to 10; 1 with NULL, id 11");
    let unsent = &db.adopt(&format!("{EVENTS} --backlog --dry-run"))["unsent"];
    assert_eq!(unsent[0], json!({ "status": "new", "rows": 2, "first_id": "9", "last_id": "10" }));
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn a_missed_row_is_published_without_the_skipped_and_expired_ones(db: &Fixture) {
    db.create_events("events");
    db.execute(&insert("skipped"));
    db.adopt(&format!("{PLAIN} --no-backlog --keep-rows"));
    expect(db, "ok");
    db.execute(&insert("expired"));
    db.execute("DELETE FROM outbox_key");
    expect(db, "info \"1 row of");
    db.execute(&insert("forwarded"));
    db.bypass_triggers(&insert("missed"));

    expect(db, "error \"1 row of");
    expect_demand(db, PLAIN, "--after-id 3");
    assert_eq!(import(db, &format!("{PLAIN} --after-id 3")), 1);
    expect(db, "ok");
    assert_eq!(import(db, PLAIN), 0);
    assert_eq!(field(&db.drain(), "event_type"), ["expired", "forwarded", "missed"]);
}

#[matrix(sqlite, extended(postgres))]
fn rows_that_an_import_spares_are_still_reported(db: &Fixture) {
    db.create_events("events");
    db.adopt(&format!("{PLAIN} --backlog --keep-rows"));
    db.execute(&insert("expired"));
    db.bypass_triggers(&insert("missed"));
    db.execute("DELETE FROM outbox_key");
    db.execute(&insert("forwarded"));

    assert_eq!(import(db, PLAIN), 0);
    expect(db, "info \"2 rows of");
    assert_eq!(import(db, &format!("{PLAIN} --after-id 1")), 1);
    assert_eq!(field(&db.drain(), "event_type"), ["expired", "forwarded", "missed"]);
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn missed_rows_among_skipped_random_ids_are_counted(db: &Fixture) {
    for retention in ["--keep-rows", "--delete-rows"] {
        let db = &Fixture::on(db.engine);
        let options = format!("--from t --event-type e --key-column= {retention}");
        db.execute("CREATE TABLE t (id VARCHAR(9) PRIMARY KEY, payload TEXT)");
        db.execute("INSERT INTO t (id) VALUES ('m'), ('z')");
        db.adopt(&format!("{options} --no-backlog"));
        db.execute("INSERT INTO t (id) VALUES ('a'), ('b')");
        expect(db, "ok");

        db.bypass_triggers("INSERT INTO t (id) VALUES ('c')");
        expect(db, "error \"1 row of");
        expect_demand(db, &options, "including 2 that an earlier adoption skipped");
        db.run_line(&format!("adopt {options} --backlog --after-id 1")).failed_with(2, &["integer key"]);
        assert_eq!(import(db, &options), 3);
        expect(db, "ok");
    }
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
    assert_eq!([0, 1].map(|_| import(db, EVENTS)), [1, 0]);
    assert_eq!(field(&db.drain(), "event_type"), ["expired", "twice", "later", "missed"]);

    db.execute("DELETE FROM outbox_key");
    assert_eq!(db.value("SELECT count(*) FROM events WHERE topic = 'twice'"), "0");
    expect(db, "ok");
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn marks_are_restored_in_a_table_that_was_recorded_as_unmarked(db: &Fixture) {
    db.create_events("events");
    db.adopt(&kept_events());
    save_twice(db, "expired");
    db.execute("DELETE FROM outbox_key");
    // 0.1.8 stores this for a table with a serial key, once it has seen a lost mark.
    db.execute(
        r#"UPDATE outbox_adopted
           SET definition = replace(definition, '"may_stay_unmarked":false', '"may_stay_unmarked":true')"#,
    );
    assert!(db.value("SELECT definition FROM outbox_adopted").contains(r#""may_stay_unmarked":true"#));
    save_twice(db, "before");
    expect(db, "error \"1 row of");

    db.adopt(&format!("{} --no-backlog", kept_events()));
    save_twice(db, "after");
    db.execute("DELETE FROM outbox_key");
    expect(db, "ok");
    assert_eq!(field(&db.drain(), "event_type"), ["expired", "before", "after"]);
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn restoring_the_trigger_repeats_no_row_that_has_a_receipt(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    drop_triggers(db);
    db.adopt(EVENTS);
    save_twice(db, "twice");
    drop_triggers(db);
    db.execute(&insert("missed"));

    expect_demand(db, EVENTS, "id 2");
    assert_eq!(import(db, EVENTS), 1);
    assert_eq!(field(&db.drain(), "event_type"), ["twice", "missed"]);
}

#[matrix(sqlite, extended(postgres, mysql))]
fn a_new_table_that_reuses_ids_is_reported_with_a_way_to_publish_it(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    db.execute(&insert("old"));
    db.execute("DROP TABLE events");
    db.create_events("events");
    db.execute(&insert("new"));

    expect_demand(db, EVENTS, "with --undo, and then with --backlog");
    db.adopt("--from events --undo");
    import(db, EVENTS);
    assert_eq!(field(&db.drain(), "event_type"), ["old", "new"]);
}

#[test]
fn without_a_status_a_warning_tells_how_to_publish_reused_ids() {
    let db = &Fixture::new();
    let options = format!("{PLAIN} --delete-rows");
    db.create_events("events");
    db.adopt(&options);
    db.execute(&insert("deleted"));
    drop_triggers(db);
    db.execute("DELETE FROM events");
    db.execute(&insert("new"));

    let result = db.run_line(&format!("adopt {options}"));
    assert!(result.stderr.contains("with --undo, and then with --backlog"), "{result:?}");
    db.adopt("--from events --undo");
    import(db, &options);
    assert_eq!(field(&db.drain(), "event_type"), ["deleted", "new"]);
}

#[matrix(sqlite, extended(postgres, mysql, mariadb))]
fn undoing_tells_how_to_restore_lost_marks(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    save_twice(db, "twice");
    db.bypass_triggers(&insert("missed"));

    let warnings = db.run_line("adopt --from events --undo").stderr;
    db.run_line(&format!("adopt {EVENTS}")).failed_with(2, &["was undone", "id 1", "--backlog"]);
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
    "--from t --id-column id --topic-column topic --key-column= --status-column state --sent-value sent --keep-rows"
}

fn insert_with_uuid(db: &Fixture, number: u8) -> String {
    format!("INSERT INTO t (id, topic) VALUES ({}, '{number}')", db.uuid(number).0)
}

fn save_uuid_twice(db: &Fixture, number: u8) {
    db.execute(&insert_with_uuid(db, number));
    db.execute(&format!("UPDATE t SET state = 'new' WHERE topic = '{number}'"));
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
        expect_demand(db, options, &db.uuid(first + 2).1);
        assert_eq!([0, 1].map(|_| import(db, options)), [2, 0]);
        expect(db, "ok");
    }

    save_uuid_twice(db, 7);
    db.execute("DELETE FROM outbox_key");
    expect(db, "ok");
    assert_eq!(db.adopt(options)["imported"], 0);
    assert_eq!(field(&db.drain_by_event_type(), "event_type"), ["1", "2", "3", "4", "5", "6", "7"]);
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
    db.adopt(&format!("{options} --backlog"));
    assert_eq!(field(&db.drain_by_event_type(), "event_type"), ["1", "2", "3"]);

    db.adopt("--from t --undo");
    assert_eq!(db.value("SELECT count(*) FROM sqlite_master WHERE instr(sql, 'posthaste:adopted:')"), "0");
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
