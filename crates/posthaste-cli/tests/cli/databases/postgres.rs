//! Tests specific to PostgreSQL.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Stdio;

use posthaste_test_macros::{needs, slow_repeat};
use serde_json::Value;

use crate::no_server::migrate::COMMANDS;
use crate::support::{
    Engine, Fixture, HttpRelay, RunResult, bare_command, check_numbered, json_lines, numbered_lines, run,
    run_at, through_branches, url_with,
};

#[needs(postgres)]
#[test]
fn migrate_creates_the_tables_once() {
    let fixture = Fixture::bare_on(Engine::Postgres);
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
        fixture.ok(&["migrate"]),
        "applied 1: outbox\napplied 2: inbox\napplied 3: destinations\nadded aggregate-index\n\
         added enqueue-function\nadded history\nadded idempotency-key-index\nadded relay-health\nadded time-index\n"
    );
    assert_eq!(fixture.ok(&["migrate"]), "up to date\n");
    assert_eq!(fixture.ok(&["migrate", "--check"]), "up to date\n");
    assert_eq!(fixture.status()["lanes"]["total"], 64);
}

#[needs(postgres)]
#[test]
fn concurrent_migrate_commands_apply_once() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    let start =
        |_| fixture.command(&["migrate"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let children: Vec<_> = (0..6).map(start).collect();
    let result =
        children.into_iter().map(|child| RunResult::new(child.wait_with_output().unwrap()).succeeded());
    assert_eq!(result.filter(|stdout| stdout.starts_with("applied 1")).count(), 1);
}

#[needs(postgres)]
#[test]
fn printed_migrations_create_the_same_tables_and_need_no_server() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    let print = |options: &[&str]| {
        let url = format!("postgresql://nobody@127.0.0.1:1/nowhere?schema={}", fixture.schema().name);
        run_at(&url, &[&["migrate", "--print"], options].concat()).succeeded()
    };
    fixture.schema().raw_sql(&print(&["--lanes", "8", "--wake-trigger"]));
    assert_eq!(fixture.ok(&["migrate", "--check"]), "up to date\n");
    fixture.enqueue_one(&["--event-type", "e"]);
    assert_eq!(fixture.drain().len(), 1);
    assert_eq!(fixture.status()["lanes"]["total"], 8);
    let triggers =
        fixture.schema().sql("SELECT count(*) FROM pg_trigger WHERE tgrelid = '{}.outbox'::regclass");
    assert_eq!(triggers, "1");
    assert!(print(&["--partition", "month"]).contains("PARTITION BY RANGE (id)"));
    let inbox = print(&["--inbox-only"]);
    assert!(inbox.starts_with("-- 2: inbox") && !inbox.contains("-- 1: "), "{inbox}");
}

#[needs(postgres)]
#[test]
fn settings_apply_only_when_the_outbox_is_created() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    fixture.ok(&["migrate", "--lanes", "16", "--wake-trigger"]);
    assert_eq!(fixture.status()["lanes"]["total"], 16);
    let again = fixture.run(&["migrate", "--lanes", "32"]);
    assert_eq!((again.code, again.stdout.as_str()), (0, "up to date\n"));
    assert!(again.stderr.contains("the outbox already exists"), "{again:?}");
    assert_eq!(fixture.status()["lanes"]["total"], 16);
    fixture.run(&["migrate", "--partition", "day"]).failed_with(2, &["is not partitioned"]);
    fixture.run(&["partitions", "--once"]).failed_with(2, &["is not partitioned"]);
}

#[needs(postgres)]
#[test]
fn the_wake_trigger_can_be_added_to_an_existing_outbox() {
    let fixture = Fixture::on(Engine::Postgres);
    let check = fixture.run(&["migrate", "--check", "--wake-trigger"]);
    assert_eq!((check.code, check.stdout.as_str()), (1, "pending 1: wake trigger\n"));
    assert_eq!(fixture.ok(&["migrate", "--wake-trigger"]), "applied 1: wake trigger\n");
    assert_eq!(fixture.ok(&["migrate", "--wake-trigger"]), "up to date\n");
    assert_eq!(fixture.ok(&["migrate"]), "up to date\n", "the trigger is kept without the option");
    let mut relay = fixture.start(&["relay", "--to=stdout", "--idle-poll", "1h"]);
    let awaiting = || fixture.schema().sql("SELECT idle FROM {}.outbox_wake") == "t";
    assert!((0..2_000).any(|_| awaiting()), "the relay never requested a wake-up");
    fixture.schema().sql("INSERT INTO {}.outbox (event_type) VALUES ('plain')");
    assert!(relay.line().contains("plain"));
    relay.signal("TERM");
    assert_eq!(relay.end().0, Some(0));
}

/// The migration waits at most one second for its lock, because producers queue behind it.
#[needs(postgres)]
#[test]
fn adding_the_wake_trigger_yields_to_a_long_transaction() {
    let fixture = Fixture::on(Engine::Postgres);
    let producer = fixture.schema().hold("INSERT INTO {}.outbox (event_type) VALUES ('e')");
    fixture.run(&["migrate", "--wake-trigger"]).failed_with(1, &["a lock was not granted in time"]);
    drop(producer);
    assert_eq!(fixture.ok(&["migrate", "--wake-trigger"]), "applied 1: wake trigger\n");
}

#[needs(postgres)]
#[test]
fn an_inbox_can_be_created_alone() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    assert_eq!(fixture.ok(&["migrate", "--inbox-only"]), "applied 2: inbox\n");
    assert_eq!(fixture.ok(&["migrate", "--inbox-only", "--check"]), "up to date\n");
    fixture.run(&["status"]).failed_with(1, &["there is no outbox table", "posthaste migrate"]);
    assert_eq!(
        fixture.ok(&["migrate"]),
        "applied 1: outbox\napplied 3: destinations\nadded aggregate-index\n\
         added enqueue-function\nadded history\nadded idempotency-key-index\nadded relay-health\nadded time-index\n"
    );
}

#[test]
fn sqlite_refuses_postgresql_options() {
    let fixture = Fixture::new();
    let options: &[&[&str]] = &[
        &["migrate", "--partition", "day"],
        &["migrate", "--wake-trigger"],
        &["migrate", "--lanes", "8"],
        &["migrate", "--inbox-only"],
        &["migrate", "--check", "--inbox-only"],
        &["migrate", "--print", "--partition", "month"],
        &["relay", "--to=stdout", "--listen-url", "postgres://host/db"],
        &["relay", "--to=stdout", "--no-listen"],
    ];
    let mut command = fixture.command(&["relay", "--to=stdout", "--drain", "-q"]);
    command.env("POSTHASTE_LISTEN_URL", "");
    run(command, b"").succeeded();
    for arguments in options {
        let option = arguments.iter().rfind(|argument| argument.starts_with("--")).unwrap();
        fixture.run(arguments).failed_with(2, &[option, "is for PostgreSQL", "hint: "]);
    }
    fixture.run(&["partitions", "--once"]).failed_with(2, &["has no partitions", "hint: "]);
}

#[needs(postgres)]
#[test]
fn the_schema_is_named_in_the_url_or_with_the_table() {
    let fixture = Fixture::on(Engine::Postgres);
    let schema = &fixture.schema().name;
    let plain = fixture.schema().database_url();
    fixture.enqueue_one(&["--event-type", "e"]);
    let table = format!("{schema}.outbox");
    let status = run_at(&plain, &["status", "--json", "--table", &table]).succeeded();
    assert_eq!(serde_json::from_str::<Value>(&status).unwrap()["ready"], 1);
    let other = fixture.schema().url().replacen("postgres:", "postgresql:", 1);
    let odd = "Or\"der select";
    run_at(&other, &["migrate", "--table", odd]).succeeded();
    run_at(&other, &["enqueue", "--event-type", "odd", "--table", odd]).succeeded();
    let lines = run_at(&other, &["relay", "--to=stdout", "--drain", "-q", "--table", odd]).succeeded();
    assert!(lines.contains("\"event_type\":\"odd\"") && lines.lines().count() == 1, "{lines}");
    assert_eq!(fixture.status()["ready"], 1);
    // A schema in the table name overrides the one in the URL.
    let elsewhere = format!("{plain}?schema=nowhere");
    let status = run_at(&elsewhere, &["status", "--json", "--table", &table]).succeeded();
    assert_eq!(serde_json::from_str::<Value>(&status).unwrap()["ready"], 1);
}

#[needs(postgres)]
#[test]
fn purge_deletes_old_settled_messages() {
    let fixture = Fixture::on(Engine::Postgres);
    fixture.enqueue("{\"event_type\":\"good\"}\n{\"event_type\":\"bad\"}\n");
    fixture.dead_letter_bad_messages();
    fixture.enqueue_one(&["--event-type", "ready"]);
    assert_eq!(
        fixture.ok(&["purge", "--older-than", "1d", "--include-dead"]),
        "purged 0 messages (0 dead)\n"
    );
    fixture.schema().sql("UPDATE {}.outbox SET processed_at = processed_at - interval '30 days'");
    assert_eq!(fixture.ok(&["purge", "--older-than", "7d"]), "purged 1 message\n");
    assert_eq!(fixture.ok(&["purge", "--older-than", "7d", "--include-dead"]), "purged 1 message (1 dead)\n");
    assert_eq!(fixture.list(&[]).len(), 1);
}

#[needs(postgres)]
#[test]
fn a_late_duplicate_line_is_reported_and_nothing_is_enqueued() {
    let fixture = Fixture::on(Engine::Postgres);
    let good = "{\"event_type\":\"e\",\"payload\":\"x\"}\n".repeat(2_500);
    let key = "{\"event_type\":\"e\",\"idempotency_key\":\"k\"}\n";
    // The key is repeated in a later chunk, and then in the same chunk.
    for (input, line) in [(format!("{key}{good}\n{key}{good}"), 2_503), (format!("{good}{key}{key}"), 2_502)]
    {
        let result = fixture.run_with_input(&["enqueue", "--ndjson", "-"], &input);
        result.failed_with(1, &[&format!("error: line {line}: "), "nothing was enqueued"]);
        assert_eq!(fixture.status()["ready"], 0);
    }
    assert_eq!(fixture.run_with_input(&["enqueue", "--ndjson", "-"], &good).succeeded(), "2500\n");
}

#[needs(postgres)]
#[test]
fn two_relays_share_the_work_and_publish_each_message_once() {
    let fixture = Fixture::on(Engine::Postgres);
    let names = ["first", "second"];
    let relays = names.map(|name| {
        let stdout = File::create(fixture.path(name)).unwrap();
        fixture.start_into(&["relay", "--to=stdout", "--idle-poll", "20ms", "--name", name], stdout)
    });
    fixture.wait_for_status("shared by two relays", |status| {
        let relays = status["relays"].as_array().unwrap();
        relays.len() == 2 && relays.iter().all(|relay| relay["lanes"] == 32)
    });
    fixture.enqueue(&numbered_lines(4_000, 200));
    fixture.wait_for_status("drained", |status| status["ready"] == 0);
    for relay in relays {
        relay.signal("TERM");
        let (code, _, stderr) = relay.end();
        assert_eq!(code, Some(0), "{stderr}");
    }
    let published = names.map(|name| json_lines(&fs::read_to_string(fixture.path(name)).unwrap()));
    let keys = published.each_ref().map(|lines| {
        assert!(!lines.is_empty(), "one of the relays did nothing");
        lines.iter().map(|line| line["aggregate_id"].as_str().unwrap()).collect::<BTreeSet<_>>()
    });
    assert!(keys[0].is_disjoint(&keys[1]), "a key has one relay");
    assert_eq!(check_numbered(&published.concat(), 4_000), 0);
}

#[needs(postgres)]
#[test]
fn a_waiting_relay_is_woken_by_enqueue_without_polling() {
    let fixture = Fixture::on(Engine::Postgres);
    let mut relay = fixture.start(&["relay", "--to=stdout", "--idle-poll", "1h"]);
    let first = fixture.enqueue_one(&["--event-type", "first"]);
    assert!(relay.line().contains(&first));
    let awaiting = || fixture.schema().sql("SELECT idle FROM {}.outbox_wake") == "t";
    assert!((0..2_000).any(|_| awaiting()), "the relay never requested a wake-up");
    let second = fixture.enqueue_one(&["--event-type", "second"]);
    assert!(relay.line().contains(&second));
    relay.signal("TERM");
    assert_eq!(relay.end().0, Some(0));
}

#[needs(postgres)]
#[test]
fn a_relay_can_listen_on_another_url_or_not_at_all() {
    let fixture = Fixture::on(Engine::Postgres);
    fixture.enqueue_one(&["--event-type", "e"]);
    let mut command = fixture.command(&["relay", "--to=stdout", "--drain", "-q"]);
    command.env("POSTHASTE_LISTEN_URL", fixture.schema().database_url());
    assert_eq!(json_lines(&run(command, b"").succeeded()).len(), 1);
    let listening = HttpRelay::start(&fixture, &[]);
    listening.until_metric("posthaste_listening", 1.0);
    listening.process.signal("TERM");
    assert_eq!(listening.process.end().0, Some(0));
    let mut relay = fixture.start(&["relay", "--to=stdout", "--no-listen", "--idle-poll", "20ms"]);
    let id = fixture.enqueue_one(&["--event-type", "polled"]);
    assert!(relay.line().contains(&id));
    assert_eq!(fixture.schema().sql("SELECT idle FROM {}.outbox_wake"), "f");
    let url = "postgres://ann:s3cret@127.0.0.1:1/db";
    let result = fixture.run(&["relay", "--to=stdout", "--drain", "--listen-url", url]);
    assert!(result.stderr.starts_with("warning: the password in --listen-url"), "{result:?}");
    assert!(!result.stderr.contains("s3cret"), "{result:?}");
}

#[needs(postgres)]
#[test]
fn an_unmigrated_newer_or_foreign_database_is_refused() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    for arguments in COMMANDS {
        fixture.run(arguments).failed_with(1, &["there is no outbox table", "posthaste migrate"]);
    }
    fixture.schema().sql("CREATE TABLE {}.outbox (letter text)");
    for arguments in COMMANDS.iter().chain([&["migrate"][..]].iter()) {
        fixture.run(arguments).failed_with(1, &["was not created by posthaste"]);
    }
    fixture.schema().sql("DROP TABLE {}.outbox");
    fixture.ok(&["migrate"]);
    fixture.schema().sql("INSERT INTO {}.outbox_migrations (version, name) VALUES (9999, 'from the future')");
    for arguments in COMMANDS.iter().chain([&["migrate"][..], &["migrate", "--check"]].iter()) {
        fixture.run(arguments).failed_with(1, &["9999", "upgrade"]);
    }
}

#[needs(postgres)]
#[test]
fn a_wrong_role_host_or_database_is_reported() {
    let fixture = Fixture::on(Engine::Postgres);
    fixture.schema().role();
    let known = format!("{}:s3cret", fixture.schema().name);
    let cases = [
        (url_with("no_such_role:s3cret", None, None), 1, "the server refused the user"),
        (url_with("ann:s3cret", Some("127.0.0.1:1"), None), 1, "the server cannot be reached"),
        (url_with("ann:s3cret", Some("empty-label..invalid"), None), 1, "the server cannot be reached"),
        (url_with(&known, None, Some("no_such_database")), 2, "does not exist"),
        ("postgres://ann:s3cret@:x/d".to_owned(), 2, "the database URL cannot be used"),
        ("postgres://ann:s3cret@/d".to_owned(), 2, "names no host"),
        ("postgres://ann:s3cret@h/d?sslmode=sure".to_owned(), 2, "sslmode"),
    ];
    for (url, code, part) in cases {
        for arguments in COMMANDS.iter().chain([&["migrate"][..], &["migrate", "--check"]].iter()) {
            let result = run_at(&url, arguments);
            result.failed_with(code, &[part]);
            assert!(!result.stderr.contains("db error"), "the cause is repeated: {result:?}");
            assert!(!result.stderr.contains("s3cret") && !result.stderr.contains("warning"), "{result:?}");
        }
        let result = run(bare_command(&["status", "--database-url", &url]), b"");
        assert!(result.stderr.starts_with("warning: the password in --database-url"), "{result:?}");
        assert!(!result.stderr.contains("s3cret"), "{result:?}");
    }
}

#[needs(postgres)]
#[test]
fn missing_privileges_are_reported() {
    let fixture = Fixture::on(Engine::Postgres);
    fixture.enqueue_one(&["--event-type", "e"]);
    let url = fixture.schema().role();
    for arguments in COMMANDS {
        run_at(&url, arguments).failed_with(1, &["permission denied", "this requires", "docs/postgres.md"]);
    }
    fixture.schema().sql("GRANT USAGE ON SCHEMA {} TO {}; GRANT SELECT ON {}.outbox_migrations TO {}");
    run_at(&url, &["status"]).failed_with(1, &["SELECT, UPDATE and DELETE on"]);
    run_at(&url, &["enqueue", "--event-type", "e"]).failed_with(1, &["INSERT on"]);
    fixture.schema().sql("GRANT SELECT ON ALL TABLES IN SCHEMA {} TO {}");
    run_at(&url, &["status"]).succeeded();
    // The relay fails at once instead of retrying.
    run_at(&url, &["relay", "--to=stdout"]).failed_with(1, &["permission denied"]);
    run_at(&url, &["migrate", "--table", "other"]).failed_with(1, &["CREATE on the schema"]);
}

#[needs(postgres)]
#[slow_repeat(through_branches)]
#[test]
fn a_producer_needs_only_minimal_privileges() {
    let fixture = Fixture::on(Engine::Postgres);
    let url = fixture.schema().role();
    fixture.schema().sql(
        "GRANT USAGE ON SCHEMA {} TO {}; GRANT INSERT ON {}.outbox, {}.outbox_key TO {}; \
         GRANT SELECT ON {}.outbox_wake TO {}",
    );
    run_at(&url, &["enqueue", "--event-type", "e", "--idempotency-key", "k"]).succeeded();
    run_at(&url, &["enqueue", "--event-type", "e", "--idempotency-key", "k"])
        .failed_with(1, &["was already used"]);
    run_at(&url, &["list"]).failed_with(1, &["permission denied"]);
    assert_eq!(fixture.drain().len(), 1);
    // More privileges are needed only to release the key of a refused message.
    let with_id = ["enqueue", "--event-type", "e", "--id", "0198c7b2-0000-7000-8000-000000000000"];
    run_at(&url, &with_id).succeeded();
    run_at(&url, &[&with_id[..], &["--idempotency-key", "l"]].concat())
        .failed_with(1, &["permission denied", "SELECT and DELETE on", "outbox_key"]);
}

#[needs(postgres)]
#[slow_repeat(through_branches)]
#[test]
fn a_plain_insert_is_a_valid_message() {
    let fixture = Fixture::on(Engine::Postgres);
    fixture.schema().sql("INSERT INTO {}.outbox (event_type, payload) VALUES ('e', '\\xff00')");
    assert_eq!(fixture.drain()[0]["payload_base64"], "/wA=");
}

#[needs(postgres)]
#[test]
fn partitions_are_created_ahead_and_old_ones_dropped() {
    posthaste_testkit::avoid_midnight();
    let fixture = Fixture::bare_on(Engine::Postgres);
    fixture.ok(&["migrate", "--partition", "day"]);
    assert_eq!(fixture.ok(&["migrate", "--partition", "day"]), "up to date\n");
    fixture.run(&["migrate", "--partition", "month"]).failed_with(2, &["different partition period"]);
    fixture.enqueue(&numbered_lines(300, 7));
    assert_eq!(check_numbered(&fixture.drain(), 300), 0);
    assert_eq!(fixture.ok(&["partitions", "--once"]), "nothing to do\n");
    let made = fixture.ok(&["partitions", "--once", "--lookahead", "33d"]);
    assert_eq!(made.lines().filter(|line| line.starts_with("created outbox_p")).count(), 3, "{made}");

    for (name, last, status) in [("done", "0193a000", 1), ("open", "0193b000", 0), ("dead", "0193c000", -1)] {
        let bounds =
            format!("FROM ('{last}-0000-0000-0000-000000000000') TO ('{last}-0001-0000-0000-000000000000')");
        fixture.schema().sql(&format!(
            "CREATE TABLE {{}}.{name} PARTITION OF {{}}.outbox FOR VALUES {bounds}; \
             INSERT INTO {{}}.outbox (id, event_type, status) \
             VALUES ('{last}-0000-7000-8000-000000000000', 'e', {status})"
        ));
    }
    let kept = |name: &str| format!("kept {name}, which contains unpublished messages\n");
    for off in ["forever", "0", "0s"] {
        assert_eq!(fixture.ok(&["partitions", "--once", "--retention", off]), "nothing to do\n");
    }
    let text = fixture.ok(&["partitions", "--once", "--retention", "7d"]);
    assert_eq!(text, format!("dropped done\n{}{}", kept("dead"), kept("open")));
    let text = fixture.ok(&["partitions", "--once", "--retention", "7d", "--include-dead"]);
    assert_eq!(text, format!("dropped dead\n{}", kept("open")));
}

#[needs(postgres)]
#[test]
fn partitions_from_printed_sql_need_the_period_once() {
    posthaste_testkit::avoid_midnight();
    let fixture = Fixture::bare_on(Engine::Postgres);
    fixture.schema().raw_sql(&fixture.ok(&["migrate", "--print", "--partition", "month"]));
    fixture.run(&["partitions", "--once"]).failed_with(2, &["has no partition", "--partition month"]);
    let made = fixture.ok(&["partitions", "--once", "--partition", "month", "--lookahead", "1d"]);
    assert!(made.starts_with("created outbox_p"), "{made}");
    assert_eq!(fixture.ok(&["partitions", "--once", "--lookahead", "1d"]), "nothing to do\n");
}

#[needs(postgres)]
#[test]
fn a_lookahead_of_zero_uses_the_default() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    fixture.schema().raw_sql(&fixture.ok(&["migrate", "--print", "--partition", "day"]));
    // A partition whose lock is not granted in time is listed too, as postponed.
    let result = fixture.run(&["partitions", "--once", "--partition", "day", "--lookahead", "0"]);
    assert!(result.stdout.lines().count() >= 30, "{result:?}");
}

#[needs(postgres)]
#[test]
fn the_maintainer_runs_until_it_is_stopped() {
    for signal in ["TERM", "INT"] {
        let fixture = Fixture::bare_on(Engine::Postgres);
        fixture.ok(&["migrate", "--partition", "month"]);
        let mut running = fixture.start(&["partitions", "--lookahead", "100d", "--check-every", "20ms"]);
        let first = running.line();
        let name = first.trim_end().strip_prefix("created ").unwrap().to_owned();
        running.line();
        fixture.schema().sql(&format!("DROP TABLE {{}}.\"{name}\""));
        loop {
            if running.line() == first {
                break;
            }
        }
        running.signal(signal);
        let (code, _, stderr) = running.end();
        assert_eq!(code, Some(0), "{stderr}");
    }
}

#[needs(postgres)]
#[test]
fn a_busy_maintainer_stops_on_sigterm() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    fixture.ok(&["migrate", "--partition", "day"]);
    let mut running = fixture.start(&["partitions", "--once", "--lookahead", "3000d", "--log-level", "info"]);
    running.wait_for_log("partition created");
    running.signal("TERM");
    let (code, _, stderr) = running.end();
    assert_eq!(code, Some(0), "{stderr}");
    let made = fixture.schema().sql("SELECT count(*) FROM pg_tables WHERE schemaname = '{}'");
    assert!(made.trim().parse::<u32>().unwrap() < 1_000, "{made}");
}

#[needs(postgres)]
#[test]
fn a_long_reader_postpones_a_drop() {
    posthaste_testkit::avoid_midnight();
    let fixture = Fixture::bare_on(Engine::Postgres);
    fixture.ok(&["migrate", "--partition", "day"]);
    let bounds = "FROM ('0193a000-0000-0000-0000-000000000000') TO ('0193a001-0000-0000-0000-000000000000')";
    fixture.schema().sql(&format!("CREATE TABLE {{}}.old PARTITION OF {{}}.outbox FOR VALUES {bounds}"));
    let reader = fixture.schema().hold("SELECT count(*) FROM {}.old");
    let result = fixture.run(&["partitions", "--once", "--retention", "7d"]);
    assert_eq!(result.stdout, "postponed old\n", "{result:?}");
    result.failed_with(1, &["1 change was postponed", "hint: run it again"]);
    drop(reader);
    assert_eq!(fixture.ok(&["partitions", "--once", "--retention", "7d"]), "dropped old\n");
}
