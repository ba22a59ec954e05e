//! Tests specific to MySQL and MariaDB.

use std::process::Stdio;

use posthaste_test_macros::{matrix, needs, slow_repeat};

use crate::no_server::migrate::COMMANDS;
use crate::support::{Engine, Fixture, MYSQL_ENGINES, RunResult, run_at, through_branches};

#[matrix(mysql, extended(mariadb))]
fn migrate_creates_the_tables_once(engine: Engine) {
    let fixture = Fixture::bare_on(engine);
    let pending = fixture.run(&["migrate", "--check"]);
    assert_eq!(
        (pending.code, pending.stdout.as_str()),
        (
            1,
            "pending 1: outbox\npending 2: inbox\npending 3: destinations\n\
             pending aggregate-index\npending enqueue-function (optional)\npending history\n\
             pending idempotency-key-index\npending relay-health\npending time-index\n"
        )
    );
    assert_eq!(
        fixture.ok(&["migrate", "--lanes", "16"]),
        "applied 1: outbox\napplied 2: inbox\napplied 3: destinations\nadded aggregate-index\n\
         added enqueue-function\nadded history\nadded idempotency-key-index\nadded relay-health\nadded time-index\n"
    );
    assert_eq!(fixture.ok(&["migrate"]), "up to date\n");
    assert_eq!(fixture.ok(&["migrate", "--check"]), "up to date\n");
    assert_eq!(fixture.status()["lanes"]["total"], 16);
    let mariadb = fixture.url().replacen("mysql:", "mariadb:", 1);
    run_at(&mariadb, &["status"]).succeeded();
}

#[matrix(mysql, extended(mariadb))]
fn concurrent_migrate_commands_apply_once(engine: Engine) {
    let fixture = Fixture::bare_on(engine);
    let start =
        |_| fixture.command(&["migrate"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let children: Vec<_> = (0..4).map(start).collect();
    let result =
        children.into_iter().map(|child| RunResult::new(child.wait_with_output().unwrap()).succeeded());
    assert_eq!(result.filter(|stdout| stdout.starts_with("applied 1")).count(), 1);
}

/// One script works on both servers, and printing it needs no server.
#[matrix(mysql, extended(mariadb))]
#[slow_repeat(through_branches)]
fn printed_migrations_create_the_same_tables(engine: Engine) {
    for options in [&[][..], &["--lean"], &["--partition", "day"], &["--payload", "json", "--lanes", "8"]] {
        let fixture = Fixture::bare_on(engine);
        let print = [&["migrate", "--print", "--no-enqueue-function"], options].concat();
        let script = run_at("mysql://nobody@127.0.0.1:1/nowhere", &print).succeeded();
        fixture.mysql().sql(&format!("USE {{}};\n{script}"));
        assert_eq!(
            fixture.ok(&["migrate", "--check", "--add", "sequence"]),
            "pending enqueue-function (optional)\n"
        );
        fixture.enqueue_one(&["--event-type", "e", "--payload", "{}"]);
        assert_eq!(fixture.drain().len(), 1);
    }
    let inbox = run_at("mysql://h/d", &["migrate", "--print", "--inbox-only"]).succeeded();
    assert!(inbox.starts_with("-- 2: inbox") && !inbox.contains("-- 1: "), "{inbox}");
}

#[matrix(mysql, extended(mariadb))]
#[slow_repeat(through_branches)]
fn a_velmie_table_is_upgraded_with_a_notice(engine: Engine) {
    let fixture = Fixture::bare_on(engine);
    fixture.ok(&["migrate", "--lean", "--payload", "json"]);
    for drop in [
        "DROP TABLE {}.outbox_migrations, {}.outbox_lane, {}.outbox_relay, {}.outbox_key, {}.outbox_inbox, \
         {}.outbox_destination",
        "ALTER TABLE {}.outbox DROP INDEX posthaste_ready, DROP INDEX posthaste_held",
        "ALTER TABLE {}.outbox DROP COLUMN held_key, DROP COLUMN lane",
        "ALTER TABLE {}.outbox DROP COLUMN parked, DROP COLUMN tombstone, DROP COLUMN content_type",
    ] {
        fixture.mysql().sql(drop);
    }
    fixture.mysql().sql(
        "INSERT INTO {}.outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES \
         (UNHEX('018CC251F40070008000000000000001'), 'order', '7', 'theirs', '{\"n\":1}')"
            .replace("{}.", &format!("{}.", fixture.mysql().name))
            .as_str(),
    );
    let result = fixture.run(&["migrate", "--add", "history"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.starts_with("added history\napplied 1: outbox\n"), "{result:?}");
    assert!(result.stdout.contains("altered outbox: ADD INDEX posthaste_ready"), "{result:?}");
    assert!(result.stderr.contains("ADD INDEX posthaste_ready"), "{result:?}");
    assert!(result.stderr.contains("reads the whole table"), "{result:?}");
    assert_eq!(fixture.drain()[0]["event_type"], "theirs");
}

#[needs(mysql)]
#[test]
fn options_of_other_databases_are_refused() {
    let fixture = Fixture::bare_on(Engine::MySql);
    fixture
        .run(&["migrate", "--wake-trigger"])
        .failed_with(2, &["--wake-trigger", "is for PostgreSQL", "hint: "]);
    fixture
        .run(&["relay", "--to=stdout", "--no-listen"])
        .failed_with(2, &["--no-listen", "is for PostgreSQL"]);
    let sqlite = Fixture::new();
    sqlite.run(&["migrate", "--payload", "binary"]).failed_with(2, &["--payload", "is for MySQL", "hint: "]);
    sqlite
        .run(&["cleanup", "--retention", "1d", "--once", "--lock-name", "shop"])
        .failed_with(2, &["--lock-name", "is for MySQL", "hint: "]);
    fixture.run(&["migrate", "--payload", "text"]).failed_with(2, &["json", "binary"]);
    for bad in ["mysql://u:secret@h", "mysql:h/d", "mysql://u:secret@h/d?sslmode=x"] {
        let result = run_at(bad, &["status"]);
        assert_eq!(result.code, 2, "{result:?}");
        assert!(!result.stderr.contains("secret"), "{result:?}");
    }
}

#[matrix(mysql, extended(mariadb))]
fn commands_report_missing_tables(engine: Engine) {
    let fixture = Fixture::bare_on(engine);
    for arguments in COMMANDS {
        fixture.run(arguments).failed_with(1, &["outbox", "posthaste migrate"]);
    }
    fixture.mysql().sql("CREATE TABLE {}.outbox (id INT PRIMARY KEY)");
    fixture.run(&["migrate"]).failed_with(1, &["is not an outbox"]);
}

#[matrix(mysql, extended(mariadb))]
#[slow_repeat(through_branches)]
fn the_json_layout_refuses_other_payloads(engine: Engine) {
    let fixture = Fixture::bare_on(engine);
    fixture.ok(&["migrate", "--payload", "json"]);
    fixture.run(&["enqueue", "--event-type", "e", "--payload", "text"]).failed_with(2, &["JSON layout"]);
    fixture.enqueue_one(&["--event-type", "e", "--payload", "{\"a\":1}"]);
    assert_eq!(fixture.drain().len(), 1);
}

#[needs(mysql, mariadb)]
#[test]
fn partitions_are_created_and_dropped() {
    posthaste_testkit::avoid_midnight();
    for engine in MYSQL_ENGINES {
        let fixture = Fixture::bare_on(engine);
        fixture.ok(&["migrate", "--partition", "day"]);
        let lock = format!("lock {}", fixture.mysql().name);
        let partitions = |options: &[&str]| {
            let arguments = ["partitions", "--once", "--lock-name", &lock];
            fixture.run(&[&arguments, options].concat()).succeeded()
        };
        let made = partitions(&["--period", "day", "--lookahead", "960h"]);
        assert_eq!(made.lines().filter(|line| line.starts_with("created p20")).count(), 10, "{made}");
        assert_eq!(partitions(&[]), "nothing to do\n");
        assert_eq!(partitions(&["--retention", "168h"]), "nothing to do\n");
        fixture.run(&["partitions", "--once", "--lock-name", &"x".repeat(65)]).failed_with(2, &["64"]);
        fixture.run(&["migrate", "--partition", "month"]).failed_with(2, &["different partition period"]);
    }
}

#[matrix(mysql, extended(mariadb))]
fn a_large_last_partition_is_split_only_on_request(engine: Engine) {
    let fixture = Fixture::bare_on(engine);
    fixture.ok(&["migrate", "--partition", "month", "--payload", "binary"]);
    let row = |n| format!("(X'0FFFFFFFFFFF7{n:019X}', 'e', REPEAT('x', 1000000))");
    let rows = (0..20).map(row).collect::<Vec<_>>().join(", ");
    fixture.mysql().sql(&format!("INSERT INTO {{}}.outbox (id, event_type, payload) VALUES {rows}"));
    let split = ["partitions", "--once", "--lookahead", "200d", "--lock-name", &fixture.mysql().name];
    let refused = fixture.run(&split);
    assert_eq!((refused.code, refused.stdout.as_str()), (1, "postponed split\n"), "{refused:?}");
    assert!(refused.stderr.contains("--allow-blocking"), "{refused:?}");
    assert!(fixture.ok(&[&split[..], &["--allow-blocking"]].concat()).starts_with("created p20"));
    assert_eq!(fixture.status()["ready"], 20);
}

#[matrix(mysql, extended(mariadb))]
fn cleanup_deletes_old_settled_messages(engine: Engine) {
    let fixture = Fixture::on(engine);
    fixture.enqueue("{\"event_type\":\"good\"}\n{\"event_type\":\"bad\"}\n");
    fixture.dead_letter_bad_messages();
    fixture.enqueue_one(&["--event-type", "ready"]);
    let url = fixture.mysql().user("SELECT, DELETE");
    let lock = format!("lock {}", fixture.mysql().name);
    let cleanup = |options: &[&str]| {
        let arguments = ["cleanup", "--once", "--lock-name", &lock, "--retention", "168h"];
        run_at(&url, &[&arguments, options].concat()).succeeded()
    };
    assert_eq!(cleanup(&["--include-dead"]), "deleted 0 messages (0 dead)\n");
    fixture.mysql().sql("UPDATE {}.outbox SET processed_at = processed_at - INTERVAL 30 DAY");
    assert_eq!(cleanup(&["--limit", "0"]), "deleted 1 message (0 dead)\n");
    assert_eq!(cleanup(&["--include-dead"]), "deleted 1 message (1 dead)\n");
    assert_eq!(fixture.list(&[]).len(), 1);
    fixture.run(&["cleanup", "--retention", "0s"]).failed_with(2, &["retention"]);
    fixture.run(&["cleanup", "--once"]).failed_with(2, &["--retention"]);
    assert_eq!(fixture.ok(&["purge", "--older-than", "7d"]), "purged 0 messages\n");
}

#[matrix(mysql, extended(mariadb))]
fn the_hint_for_an_oversized_packet_names_the_server_setting(engine: Engine) {
    let fixture = Fixture::bare_on(engine);
    fixture.ok(&["migrate", "--payload", "binary"]);
    // The default of max_allowed_packet is 64 MiB on MySQL and 16 MiB on MariaDB.
    let file = fixture.file("payload", vec![b'x'; 65 << 20]);
    let result = fixture.run(&[
        "enqueue",
        "--event-type",
        "e",
        "--payload-file",
        &file,
        "--max-payload-bytes",
        "99000000",
    ]);
    result.failed_with(2, &["raise max_allowed_packet on the server"]);
    assert!(!result.stderr.contains("--max-payload-bytes"), "{}", result.stderr);
}
