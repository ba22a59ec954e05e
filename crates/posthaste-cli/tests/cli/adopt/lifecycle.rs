//! Refusals, retention, `doctor`, `--print` and `--undo`.

use serde_json::Value;

use super::client::{Db, EVENTS, Engine, field};
use crate::misconfiguration::on_terminal;
use crate::support::{isolated_command, run, until};

pub(super) fn unsuitable_tables_are_refused(db: &Db) {
    db.create_events("events");
    db.sql("CREATE VIEW recent AS SELECT * FROM events");
    for (options, code, expected) in [
        ("--from nothing --layout debezium", 1, "there is no table"),
        ("--from recent --layout debezium", 2, "is a view"),
        ("--from outbox --layout debezium", 2, "migrate --table posthaste_outbox"),
        ("--from outbox_key --layout debezium", 2, "Posthaste's own"),
        ("--from events --layout debezium", 2, "--aggregate-type-column"),
        ("--from events --payload-column body", 2, "no event type"),
        (
            "--from events --payload-column body --event-type e --status-column id --sent-value x",
            2,
            "cannot hold",
        ),
        (&format!("{EVENTS} --table other"), 1, "there is no outbox table"),
        ("--from events --undo", 1, "is not adopted"),
    ] {
        db.run(&format!("adopt {options}")).failed_with(code, &[expected]);
    }
    db.sql("CREATE TABLE child (id BIGINT, FOREIGN KEY (id) REFERENCES events (id) ON DELETE CASCADE)");
    db.run(&format!("adopt {EVENTS}")).failed_with(2, &["--keep-rows"]);
    db.adopt(&format!("{EVENTS} --keep-rows"));
    db.run("migrate --table other").succeeded();
    db.run("adopt --from other --event-type e").failed_with(2, &["is a Posthaste outbox"]);
    db.run(&format!("adopt {EVENTS} --keep-rows --table other")).failed_with(2, &["already forwards"]);
}

pub(super) fn rows_are_deleted_with_their_receipts(db: &Db) {
    db.create_events("events");
    db.create_debezium();
    db.sql("CREATE TABLE named (id VARCHAR(20) PRIMARY KEY, payload TEXT)");
    db.sql("INSERT INTO events (topic) VALUES ('imported')");
    db.sql("INSERT INTO named VALUES ('earlier', '1')");
    for options in
        [EVENTS, "--from Outbox'Event --layout debezium", "--from named --event-type e --no-backlog"]
    {
        db.adopt(options);
    }
    db.sql("INSERT INTO events (topic) VALUES ('forwarded')");
    db.sql("INSERT INTO named VALUES ('grüße', '1')");
    db.sql(&format!("INSERT INTO \"Outbox'Event\" VALUES ({}, 'a', 'b', 'c', NULL)", db.uuid(1).0));
    let rows = "SELECT (SELECT count(*) FROM events) + (SELECT count(*) FROM named) + (SELECT count(*) FROM \"Outbox'Event\")";
    assert_eq!((db.fixture.drain().len(), db.value(rows).as_str()), (4, "5"));
    let _relay = db.fixture.start(&["relay", "--keep-idempotency-keys", "1ms", "--upkeep-every", "100ms"]);
    until("the keys have expired", || db.value("SELECT count(*) FROM outbox_key") == "0");
    assert_eq!((db.value(rows).as_str(), db.value("SELECT id FROM named").as_str()), ("1", "earlier"));
}

/// The severity and message of each finding about adoption.
fn findings(stdout: &str) -> String {
    let report: Value = serde_json::from_str(stdout).unwrap();
    let findings = report["findings"].as_array().unwrap().iter().filter(|it| it["check"] == "adoption");
    findings
        .map(|it| format!("{} {}", it["severity"].as_str().unwrap(), it["message"]))
        .collect::<Vec<_>>()
        .join("\n")
}

pub(super) fn doctor_reports_a_broken_trigger_and_undo_removes_it(db: &Db) {
    let expect = |severity: &str, text: &str| {
        let findings = findings(&db.run("doctor --json").stdout);
        assert!(findings.starts_with(severity) && findings.contains(text), "{findings}");
    };
    db.create_events("events");
    db.adopt(EVENTS);
    expect("ok", "events is forwarded");
    let trigger = db.value("SELECT name FROM outbox_adopted") + "_forward";
    db.sql("ALTER TABLE events RENAME COLUMN body TO content");
    expect("error", "renamed");
    db.sql("ALTER TABLE events RENAME COLUMN content TO body");
    if db.engine == Engine::Postgres {
        db.sql(&format!("ALTER TABLE events DISABLE TRIGGER {trigger}"));
        expect("error", "is disabled");
    }
    if db.is_mysql() {
        let url = db.fixture.mysql().user("SELECT");
        db.fixture.mysql().sql("GRANT SELECT ON {}.outbox_adopted TO {}@'%'");
        let limited = findings(&crate::support::run_at(&url, &["doctor", "--json"]).stdout);
        assert!(limited.starts_with("info") && limited.contains("has its triggers"), "{limited}");
        db.sql(&format!("DROP TRIGGER {trigger}"));
        let limited = findings(&crate::support::run_at(&url, &["doctor", "--json"]).stdout);
        assert!(limited.contains("is missing"), "{limited}");
        db.sql(&format!(
            "CREATE DEFINER = gone@localhost TRIGGER {trigger} AFTER INSERT ON events FOR EACH ROW DO 0"
        ));
        expect("error", "gone@localhost does not exist");
        db.sql(&format!("DROP TRIGGER {}", trigger.replace("forward", "mark")));
    }
    db.sql(&format!("DROP TRIGGER {trigger} {}", db.pick("", "ON events", "")));
    expect("error", "is missing");
    db.sql("INSERT INTO events (topic, account) VALUES ('missed', 'a')");
    assert_eq!(db.adopt(EVENTS)["imported"], 1);
    expect("ok", "events is forwarded");
    db.adopt("--from events --undo --dry-run");
    db.sql("INSERT INTO events (topic, account) VALUES ('forwarded', 'a')");
    db.adopt("--from events --undo");
    db.sql("INSERT INTO events (topic, account) VALUES ('undone', 'a')");
    assert_eq!(db.value("SELECT topic FROM events WHERE state = 'new'"), "undone");
    assert_eq!(field(&db.fixture.drain(), "event_type"), ["missed", "forwarded"]);
    assert_eq!(findings(&db.run("doctor --json").stdout), "");

    db.adopt(EVENTS);
    db.sql("DROP TABLE events");
    expect("error", "does not exist");
    db.adopt("--from events --undo");
    db.sql("DELETE FROM outbox_key");
}

pub(super) fn the_printed_script_adopts(db: &Db) {
    let apply = |options: &str| {
        let script = db.run(&format!("adopt --print {options}")).succeeded();
        if !db.is_mysql() {
            return db.sql(&script);
        }
        let url = mysql_async::Opts::from_url(&db.fixture.url()).unwrap();
        let port = url.tcp_port().to_string();
        let arguments = ["-h", url.ip_or_hostname(), "-P", &port, "-u", url.user().unwrap()];
        let mut client = isolated_command("mariadb", &arguments);
        client.env("MYSQL_PWD", url.pass().unwrap_or_default());
        run(client, script.as_bytes()).succeeded();
    };
    db.create_events("events");
    db.sql("INSERT INTO events (topic, account) VALUES ('old', 'a')");
    apply(EVENTS);
    assert_eq!(db.adopt(EVENTS)["changed"], false);
    db.sql("INSERT INTO events (topic, account) VALUES ('new', 'a')");
    apply("--from events --undo");
    db.sql("INSERT INTO events (topic, account) VALUES ('undone', 'a')");
    assert_eq!(field(&db.fixture.drain(), "event_type"), ["old", "new"]);
}

#[test]
fn a_terminal_is_asked_first() {
    let db = Db::new(Engine::Sqlite);
    db.create_events("events");
    let line = format!("adopt {EVENTS}");
    let arguments: Vec<_> = line.split_whitespace().collect();
    assert_eq!(on_terminal(&db.fixture, &arguments, "no\n").code, 1);
    assert!(
        on_terminal(&db.fixture, &[&arguments[..], &["--yes"]].concat(), "no\n")
            .succeeded()
            .starts_with("forwarding")
    );
}
