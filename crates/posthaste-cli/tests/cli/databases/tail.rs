//! `posthaste tail`.

use std::collections::BTreeSet;

use posthaste::MessageId;
use posthaste_test_macros::{matrix, needs, tier};
use serde_json::{Value, json};

use crate::support::{EVENTS, Engine, Fixture, Running, check_numbered, numbered_lines};

const FAN_OUT: &str = "--route=*=a,b --set=destinations.a.to=null --set=destinations.b.to=null";

fn without_sequence() -> Fixture {
    let db = Fixture::on(Engine::MySql);
    db.execute(
        "ALTER TABLE outbox DROP KEY posthaste_ready, DROP KEY posthaste_held, DROP COLUMN seq,
         ADD KEY posthaste_ready (status, lane, next_attempt_at, created_at, id), ADD KEY posthaste_held (held_key, created_at, id)",
    );
    db
}

fn start(db: &Fixture, line: &str) -> Running {
    db.start(&line.split_whitespace().collect::<Vec<_>>())
}

fn watch(db: &Fixture, options: &str) -> Running {
    let mut tail = start(db, &format!("tail {options}"));
    tail.wait_for_log("watching");
    tail
}

fn next(tail: &mut Running) -> Value {
    serde_json::from_str(&tail.line()).unwrap()
}

fn insert(event_type: &str) -> String {
    format!("INSERT INTO outbox (event_type, payload) VALUES ('{event_type}', '1')")
}

/// Inserts a row that was published before any poll could see it.
fn insert_published(db: &Fixture, event_type: &str, id: &str) {
    let id = if db.is_mysql() { format!("X'{}'", id.replace('-', "")) } else { format!("'{id}'") };
    db.execute(&format!(
        "INSERT INTO outbox (id, event_type, payload, status) VALUES ({id}, '{event_type}', '1', 1)"
    ));
}

/// Asserts the next event types, in any order.
fn expect(tail: &mut Running, event_types: &[&str]) {
    let lines: Vec<_> = event_types.iter().map(|_| next(tail)).collect();
    let printed: BTreeSet<_> = lines.iter().map(|line| line["event_type"].as_str().unwrap()).collect();
    assert_eq!(printed, event_types.iter().copied().collect());
}

/// Asserts that nothing else is printed, and that Ctrl-C is no failure. Returns the rest of stderr.
fn finish(db: &Fixture, mut tail: Running) -> String {
    db.execute(&insert("last"));
    expect(&mut tail, &["last"]);
    tail.signal("INT");
    let (code, stdout, stderr) = tail.end();
    assert_eq!((code, stdout.as_str()), (Some(0), ""), "{stderr}");
    stderr
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb))]
fn each_new_message_is_printed_once(db: &Fixture) {
    db.execute(&insert("backlog"));
    let mut tail = watch(db, "--json --payload");
    let _relay = start(db, "relay --to null --idle-poll 20ms");
    db.enqueue(&numbered_lines(1_100, 7));
    let burst: Vec<_> = (0..1_100).map(|_| next(&mut tail)).collect();
    assert_eq!(check_numbered(&burst, 1_100), 0);

    db.run_line("enqueue --event-type delayed --payload 1 --delay 1d").succeeded();
    insert_published(db, "old id", "01000000-0000-7000-8000-000000000001");
    insert_published(db, "random id", "e3b0c442-98fc-7c14-9afb-f4c8996fb924");
    expect(&mut tail, &["delayed", "old id", "random id"]);

    db.run_line("retry --state scheduled").succeeded();
    db.run_line("replay --all").succeeded();
    assert_eq!(finish(db, tail), "");
}

#[matrix(postgres, extended(mysql), slow(mariadb))]
fn late_commits_are_printed(db: &Fixture) {
    let begin = |event_type| {
        let mut client = db.connect();
        client.execute("BEGIN");
        client.execute(&insert(event_type));
        client
    };
    let mut early = begin("begun before");
    db.execute(&insert("backlog"));
    let mut tail = watch(db, "--json");
    let _relay = start(db, "relay --to null --idle-poll 20ms");

    let mut late = begin("begun after");
    let mut failed = begin("rolled back");
    db.execute(&insert("prompt"));
    expect(&mut tail, &["prompt"]);
    failed.execute("ROLLBACK");
    late.execute("COMMIT");
    expect(&mut tail, &["begun after"]);
    early.execute("COMMIT");
    expect(&mut tail, &["begun before"]);
    assert_eq!(finish(db, tail), "");
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb))]
fn copies_in_new_branches_are_one_message(db: &Fixture) {
    db.execute(&insert("backlog"));
    let mut tail = watch(db, "--json");
    db.execute(&insert("seen first"));
    expect(&mut tail, &["seen first"]);

    db.run_line("migrate --add-branch a,b").succeeded();
    let mut of_branch = watch(db, "--json --destination b");
    tail.signal("STOP");
    db.execute(&insert("moved first"));
    db.run_line(&format!("relay --drain {FAN_OUT}")).succeeded();
    tail.signal("CONT");

    expect(&mut tail, &["moved first"]);
    let copy = next(&mut of_branch);
    assert_eq!([&copy["event_type"], &copy["destination"]], ["moved first", "b"]);
    finish(db, tail);
}

#[matrix(sqlite, postgres, extended(mysql))]
fn a_reset_table_is_followed(db: &Fixture) {
    let mut tail = watch(db, "--json");
    db.execute(&insert("a"));
    db.execute(&insert("b"));
    expect(&mut tail, &["a", "b"]);
    db.execute(&insert("c"));
    expect(&mut tail, &["c"]);

    db.execute(db.pick("DELETE FROM outbox", "TRUNCATE outbox RESTART IDENTITY", "TRUNCATE outbox"));
    if db.engine == Engine::Sqlite {
        db.execute("DELETE FROM sqlite_sequence");
    }
    assert!(finish(db, tail).contains("reset or restored"));
}

#[matrix(sqlite, postgres, extended(mysql))]
fn adopted_rows_are_printed(db: &Fixture) {
    db.create_events("events");
    db.adopt(EVENTS);
    let mut tail = watch(db, "--json");
    db.execute("INSERT INTO events (topic, body) VALUES ('forwarded', '1')");
    expect(&mut tail, &["forwarded"]);
}

#[needs(postgres)]
#[test]
fn a_large_postgres_table_needs_the_time_index_for_an_id_amid_its_history() {
    let db = Fixture::lean(Engine::Postgres);
    db.execute(
        "INSERT INTO outbox (id, event_type, status)
         SELECT ('01000000000070008000' || lpad((2 * n)::text, 12, '0'))::uuid, 'history', 1 FROM generate_series(1, 22000) n",
    );
    let mut tail = watch(&db, "--json");
    insert_published(&db, "current", &MessageId::generate().to_string());
    insert_published(&db, "recent", "01000000-0000-7000-8000-000000040001");
    expect(&mut tail, &["current", "recent"]);

    insert_published(&db, "missed", "01000000-0000-7000-8000-000000022001");
    tail.wait_for_log("--add time-index");
    db.execute("CREATE INDEX outbox_by_time ON outbox (created_at, id) WHERE created_at >= '-infinity'");
    insert_published(&db, "indexed", "01000000-0000-7000-8000-000000022003");
    expect(&mut tail, &["indexed"]);
}

#[test]
fn filters_and_fields_are_those_of_list() {
    let db = Fixture::new();
    let filter = "--json --event-type order.* --aggregate order/7";
    let mut tail = watch(&db, filter);
    for message in [
        "user.new --aggregate order/7",
        "order.paid --aggregate order/8",
        "order.paid --aggregate order/7 --idempotency-key paid-7",
    ] {
        db.run_line(&format!("enqueue --payload 1 --event-type {message}")).succeeded();
    }
    assert_eq!(tail.line(), db.run_line(&format!("list {filter}")).succeeded());

    db.run_line("tail --destination a").failed_with(2, &["has no branch"]);
    db.run_line("tail --since 1h --until 2h").failed_with(2, &["reversed"]);
    db.run_line("tail --table missing").failed_with(1, &["posthaste migrate"]);
}

#[test]
fn payloads_stay_text_and_a_closed_pipe_ends_the_command() {
    let db = Fixture::new();
    let mut tail = watch(&db, "--payload");
    let text = json!({ "event_type": "a\nb", "payload": "one\n\u{1b}[2J" });
    let binary = json!({ "event_type": "c", "payload_base64": "/wA=" });
    db.enqueue(&format!("{text}\n{binary}\n"));

    let lines = [(); 5].map(|()| tail.line());
    assert!(lines[0].contains(r"a\nb"), "{lines:?}");
    assert_eq!([&lines[1], &lines[2], &lines[4]], ["  one\n", "  \\u{1b}[2J\n", "  (base64) /wA=\n"]);
    tail.close_stdout();
    assert_eq!(tail.end(), (Some(0), String::new(), String::new()));
}

#[test]
fn a_relay_that_deletes_is_reported() {
    let db = Fixture::new();
    let mut tail = watch(&db, "");
    let _relay = start(&db, "relay --to null --retain delete");
    assert!(tail.wait_for_log("warning").contains("retain = \"delete\""));
}

#[test]
fn a_new_outbox_is_printed_from_its_first_message() {
    let db = Fixture::new();
    let mut tail = watch(&db, "--json --outboxes shop_*");
    db.run_line("migrate --table shop_eu").succeeded();
    db.run_line("enqueue --table shop_eu --event-type first").succeeded();
    let line = next(&mut tail);
    assert_eq!([&line["outbox"], &line["event_type"]], ["shop_eu", "first"]);
}

mod mysql_without_sequence {
    use super::*;

    #[needs(mysql)]
    #[tier(extended)]
    #[test]
    fn each_new_message_is_printed_once() {
        super::each_new_message_is_printed_once(&without_sequence());
    }

    #[needs(mysql)]
    #[tier(extended)]
    #[test]
    fn copies_in_new_branches_are_one_message() {
        super::copies_in_new_branches_are_one_message(&without_sequence());
    }

    #[needs(mysql)]
    #[tier(extended)]
    #[test]
    fn late_commits_are_printed() {
        super::late_commits_are_printed(&without_sequence());
    }
}
