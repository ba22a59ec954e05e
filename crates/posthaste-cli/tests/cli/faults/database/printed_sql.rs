//! `migrate --print`, and the file that `migrate` leaves.

use std::path::Path;

use posthaste_test_macros::{matrix, needs};

use super::mysql_client;
use crate::support::{Engine, Fixture, MYSQL_ENGINES, bare_command, doctor, fix, run};

/// Applies the script to an empty database, and then twice to an outbox that is in use.
fn check_repeatable(fixture: &Fixture, options: &[&str], apply: impl Fn(&str), enqueue: impl Fn()) {
    let script = fixture.ok(&[&["migrate", "--print"], options].concat());
    apply(&script);
    for _ in 0..2 {
        enqueue();
        apply(&script);
        assert_eq!(fixture.ok(&["migrate", "--check"]), "up to date\n");
        let report = doctor(fixture, "");
        report.expect("side_tables", "ok");
        report.expect("relay_health", "ok");
        assert_eq!(fixture.drain().len(), 1);
    }
}

#[needs(mysql, mariadb)]
#[test]
fn the_script_for_mysql_and_mariadb_can_be_repeated_and_has_the_procedure() {
    for fixture in MYSQL_ENGINES.map(Fixture::bare_on) {
        let call = "CALL `it's_enqueue`('e', '1', NULL, NULL, NULL, NULL, NULL, NULL)";
        let odd = fixture.ok(&["migrate", "--print", "--table", &format!("{}.it's", fixture.mysql().name)]);
        mysql_client(&fixture, &format!("{odd}{odd}{call}"));
        let apply = |script: &str| drop(mysql_client(&fixture, script));
        check_repeatable(&fixture, &[], apply, || apply(&call.replace("it's", "outbox")));
        doctor(&fixture, "").expect("enqueue_function", "ok");
    }
}

#[needs(postgres)]
#[test]
fn the_script_for_postgres_can_be_repeated() {
    for options in [&["--wake-trigger"][..], &["--partition", "month"]] {
        let fixture = Fixture::bare_on(Engine::Postgres);
        let apply = |script: &str| drop(fixture.schema().raw_sql(script));
        check_repeatable(&fixture, options, apply, || {
            drop(fixture.schema().sql("SELECT {}.outbox_enqueue('e')"));
        });
        doctor(&fixture, "").expect("enqueue_function", "ok");
    }
}

#[test]
fn the_script_for_sqlite_can_be_repeated_and_names_its_dialect() {
    let fixture = Fixture::bare();
    let apply =
        |script: &str| rusqlite::Connection::open(fixture.database()).unwrap().execute_batch(script).unwrap();
    check_repeatable(&fixture, &[], apply, || apply("INSERT INTO outbox (event_type) VALUES ('e')"));
    let result = run(bare_command(&["migrate", "--print"]), b"");
    assert!(
        result.stderr.contains("SQLite") && result.stdout.starts_with("-- The outbox for SQLite"),
        "{result:?}"
    );
}

/// The directories of `sql/`, and the options that generate them.
const DIRECTORIES: [(&str, &[&str]); 4] = [
    ("postgres", &["--database-url", "postgres://localhost/app"]),
    ("mysql", &["--database-url", "mysql://localhost/app"]),
    ("mariadb", &["--database-url", "mariadb://localhost/app"]),
    ("sqlite", &["--database-url", "sqlite:app.db"]),
];

fn checked_in(directory: &str, name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../sql/{directory}/{name}.sql"))
}

fn assert_current(directory: &str, name: &str, arguments: &[&str]) {
    let printed = run(bare_command(arguments), b"").succeeded();
    let path = checked_in(directory, name);
    if std::env::var_os("POSTHASTE_TEST_UPDATE_SQL").is_some() {
        std::fs::write(&path, &printed).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == printed,
        "sql/{directory}/{name}.sql is outdated; run `POSTHASTE_TEST_UPDATE_SQL=1 ./test checked_in_files_are`"
    );
}

#[test]
fn the_checked_in_files_are_current() {
    for (directory, options) in DIRECTORIES {
        for (name, flags) in [("install", &[][..]), ("uninstall", &["--uninstall"])] {
            let plain = [&["migrate", "--print"], options, flags].concat();
            let portable = [&plain[..], &["--portable"]].concat();
            assert_current(directory, name, &portable);
            if directory == "postgres" {
                assert_current(directory, &format!("{name}.plain"), &plain);
            }
        }
    }
}

#[test]
fn printed_comments_contain_no_semicolon() {
    for (_, options) in DIRECTORIES {
        let script = run(bare_command(&[&["migrate", "--print"], options].concat()), b"").succeeded();
        let comments: Vec<_> = script.lines().filter_map(|line| Some(line.split_once("--")?.1)).collect();
        assert!(!comments.is_empty());
        assert_eq!(comments.iter().find(|comment| comment.contains(';')), None);
    }
}

/// Installs, uses and uninstalls an outbox twice. `objects` counts what the database contains.
fn check_files(
    fixture: &Fixture,
    directory: &str,
    apply: impl Fn(&str),
    enqueue: &str,
    objects: impl Fn() -> String,
) {
    let file = |name| std::fs::read_to_string(checked_in(directory, name)).unwrap();
    for _ in 0..2 {
        apply(&file("install"));
        apply(enqueue);
        let migrated = fixture.run(&["migrate"]);
        assert_eq!((migrated.stdout.as_str(), migrated.stderr.as_str()), ("up to date\n", ""));
        doctor(fixture, "").expect("relay_health", "ok");
        assert_eq!(fixture.drain().len(), 1);
        assert_ne!(objects(), "0");
        apply(&file("uninstall"));
        assert_eq!(objects(), "0");
    }
}

#[needs(postgres)]
#[test]
fn the_checked_in_files_work_on_postgres() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    let schema = fixture.schema();
    let apply = |script: &str| drop(schema.raw_sql(&script.replace("public", &schema.name)));
    check_files(
        &fixture,
        "postgres",
        apply,
        "SELECT public.outbox_enqueue('e', idempotency_key => 'k')",
        || {
            schema.sql("SELECT count(*) FROM pg_depend WHERE refclassid = 'pg_namespace'::regclass AND refobjid = '{}'::regnamespace")
        },
    );
}

#[needs(mysql, mariadb)]
#[test]
fn the_checked_in_files_work_on_mysql_and_mariadb() {
    for (engine, directory) in [(Engine::MySql, "mysql"), (Engine::MariaDb, "mariadb")] {
        let fixture = Fixture::bare_on(engine);
        let apply = |script: &str| drop(mysql_client(&fixture, script));
        check_files(
            &fixture,
            directory,
            apply,
            "CALL outbox_enqueue('e', '1', NULL, NULL, NULL, NULL, 'k', NULL)",
            || {
                fixture.mysql().sql(
                    "SELECT (SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = '{}') \
                 + (SELECT COUNT(*) FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = '{}')",
                )
            },
        );
    }
}

#[test]
fn the_checked_in_files_work_on_sqlite() {
    let fixture = Fixture::bare();
    let open = || rusqlite::Connection::open(fixture.database()).unwrap();
    let apply = |script: &str| open().execute_batch(script).unwrap();
    check_files(&fixture, "sqlite", apply, "INSERT INTO outbox (event_type) VALUES ('e')", || {
        // SQLite's own table cannot be dropped.
        let count = "SELECT CAST(count(*) AS TEXT) FROM sqlite_master WHERE name <> 'sqlite_sequence'";
        open().query_row(count, [], |row| row.get(0)).unwrap()
    });
}

#[matrix(postgres, mysql, mariadb)]
fn a_missing_routine_is_reported(engine: Engine) {
    let db = Fixture::many_lanes(engine);
    db.sql(match engine {
        Engine::Postgres => {
            "DROP FUNCTION outbox_enqueue(text, json, text, anycompatible, jsonb, text, text, interval)"
        }
        _ => "DROP PROCEDURE outbox_enqueue",
    });
    fix(&db, "", "enqueue_function", "warning");
    if engine != Engine::Postgres {
        let user = format!("--database-url {}", db.mysql().user("SELECT"));
        doctor(&db, &user).expect("enqueue_function", "info");
    }
}

#[test]
fn a_copy_of_the_sqlite_file_alone_has_every_change() {
    let fixture = Fixture::lean(Engine::Sqlite);
    let count_in_copy = |rows: &str| -> i64 {
        let copy = Fixture::bare();
        std::fs::copy(fixture.database(), copy.database()).unwrap();
        let connection = rusqlite::Connection::open(copy.database()).unwrap();
        connection.query_row(&format!("SELECT count(*) FROM {rows}"), [], |row| row.get(0)).unwrap()
    };
    assert_eq!(count_in_copy("outbox_migrations"), 3);
    for (command, rows, count) in [
        ("migrate --add aggregate-index", "sqlite_master WHERE name LIKE '%aggregate%'", 1),
        ("enqueue --event-type e", "outbox", 1),
        ("cancel --all", "outbox WHERE status = -1", 1),
        ("redrive --state cancelled", "outbox WHERE status = 0", 1),
        ("relay --to stdout --drain", "outbox WHERE status = 1", 1),
        ("pause default", "outbox_destination WHERE paused_at IS NOT NULL", 1),
        ("purge --older-than 1ms", "outbox", 0),
    ] {
        fixture.ok(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(count_in_copy(rows), count, "{command}");
    }
}
