//! What a new outbox gets from `migrate` and from the library, and what an existing one does not.

use std::sync::Arc;

use futures_util::future::try_join_all;
use posthaste::fan_out::Branches;
use posthaste::internal::fan_out::branch_table;
use posthaste::ops::Installation;
use posthaste::{Addition, Admin, ErrorKind};
use posthaste_mysql::{MySqlOptions, MySqlStore, Payload};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use posthaste_test_macros::matrix;

use crate::support::{Engine, Fixture, block_on, doctor};

const ALL: &str = "aggregate-index idempotency-key-index time-index history";

/// A number that MySQL's JSON layout rounds.
const NUMBER: &str = "12345678901234567.89";

/// Opens a store with the default options, or with other additions for a new outbox.
fn open(db: &Fixture, url: &str, additions: Option<&[&str]>) -> Result<Arc<dyn Admin>, posthaste::Error> {
    Ok(match db.engine {
        Engine::Sqlite => {
            let options = SqliteOptions::default().create(true);
            Arc::new(SqliteStore::open(
                db.database(),
                additions.into_iter().fold(options, SqliteOptions::additions),
            )?)
        }
        Engine::Postgres => {
            let options = PostgresOptions::new(url);
            Arc::new(PostgresStore::new(additions.into_iter().fold(options, PostgresOptions::additions))?)
        }
        Engine::MySql | Engine::MariaDb => {
            let options = MySqlOptions::new(url);
            Arc::new(MySqlStore::new(additions.into_iter().fold(options, MySqlOptions::additions))?)
        }
    })
}

fn store(db: &Fixture) -> Arc<dyn Admin> {
    open(db, &db.url(), None).unwrap()
}

pub(crate) fn install_at(db: &Fixture, url: &str) -> Result<Installation, posthaste::Error> {
    block_on(async { posthaste::install(&open(db, url, None)?).await })
}

/// Those of the default additions that a table and all its branches have.
pub(crate) fn additions(db: &Fixture, table: &str) -> String {
    let planned = db.ok(&["migrate", "--dry-run", "--table", table, "--add", &Addition::DEFAULT.join(",")]);
    let present: Vec<_> = Addition::DEFAULT.into_iter().filter(|name| !planned.contains(name)).collect();
    present.join(" ")
}

fn published_number(db: &Fixture) -> String {
    db.enqueue_one(&["--event-type", "a", "--payload", NUMBER]);
    db.drain()[0]["payload"].as_str().unwrap().to_owned()
}

#[matrix(sqlite, postgres, mysql, extended(mariadb), fixture = bare_on)]
fn concurrent_calls_install_the_default_schema(db: &Fixture) {
    let installations = block_on(async {
        let stores = [(); 4].map(|()| store(db));
        try_join_all(stores.iter().map(posthaste::install)).await.unwrap()
    });
    assert_eq!(installations.iter().filter(|it| !it.migrations.is_empty()).count(), 1);

    assert_eq!(additions(db, "outbox"), ALL);
    assert_eq!(db.ok(&["migrate", "--check"]), "up to date\n");
    assert_eq!(published_number(db), NUMBER);
}

#[matrix(sqlite, postgres, mysql, extended(mariadb))]
fn the_library_s_migrations_create_the_default_schema(engine: Engine) {
    let migrated = Fixture::bare_on(engine);
    block_on(async { store(&migrated).migrate().await }).unwrap();

    let scripted = Fixture::bare_on(engine);
    let migrations = block_on(async { store(&scripted).migration_sql() });
    let script: Vec<_> = migrations.into_iter().map(|migration| migration.sql).collect();
    match engine {
        Engine::Sqlite => {
            rusqlite::Connection::open(scripted.database()).unwrap().execute_batch(&script.concat()).unwrap();
        }
        Engine::Postgres => drop(scripted.schema().raw_sql(&script.concat())),
        Engine::MySql | Engine::MariaDb => {
            drop(scripted.mysql().sql(&format!("USE {{}};\n{}", script.concat())));
        }
    }

    for db in [migrated, scripted] {
        assert_eq!(additions(&db, "outbox"), ALL);
        assert_eq!(published_number(&db), NUMBER);
    }
}

#[matrix(sqlite, postgres, mysql, extended(mariadb), fixture = bare_on)]
fn the_file_states_the_additions_of_a_new_outbox_and_the_option_extends_them(db: &Fixture) {
    let cases = [
        ("", "", ALL),
        ("", "--add time-index", ALL),
        ("", "--lean", ""),
        ("", "--lean --add time-index", "time-index"),
        ("add = []", "", ""),
        ("add = []", "--add history", "history"),
        ("add = ['time-index']", "", "time-index"),
        ("add = ['time-index']", "--add history", "time-index history"),
        ("add = ['time-index']", "--lean", ""),
    ];
    for (index, (setting, options, expected)) in cases.into_iter().enumerate() {
        let table = format!("events{index}");
        db.file("migrate.toml", format!("[migrate]\n{setting}"));
        db.run_line(&format!("migrate --config migrate.toml --table {table} {options}")).succeeded();
        assert_eq!(additions(db, &table), expected, "{setting} {options}");
    }
}

#[test]
fn the_effective_configuration_keeps_an_empty_list() {
    let db = Fixture::bare();
    db.file("lean.toml", "[migrate]\nadd = []");
    let shown = db.ok(&["config", "check", "--config", "lean.toml", "--to", "null"]);
    assert!(shown.contains("\nadd = []"), "{shown}");
}

#[matrix(sqlite, postgres, mysql, extended(mariadb), fixture = bare_on)]
fn an_existing_outbox_gets_only_the_additions_that_are_named(db: &Fixture) {
    let unknown = block_on(async { open(db, &db.url(), Some(&["index"])).err() });
    assert_eq!(unknown.unwrap().kind(), ErrorKind::InvalidInput);
    block_on(async { open(db, &db.url(), Some(&[]))?.migrate().await }).unwrap();

    block_on(async {
        posthaste::install(&store(db)).await.unwrap();
        store(db).migrate().await.unwrap();
        Branches::new(store(db)).create("a").await.unwrap();
    });
    db.ok(&["migrate", "--add-branch", "b"]);
    let repeated = db.run(&["migrate"]);
    assert_eq!((repeated.stdout.as_str(), repeated.stderr.as_str()), ("up to date\n", ""));
    for table in ["outbox".to_owned(), branch_table("outbox", "a"), branch_table("outbox", "b")] {
        assert_eq!(additions(db, &table), "", "{table}");
    }

    db.file("migrate.toml", format!("[migrate]\nadd = {:?}", Addition::DEFAULT));
    db.ok(&["migrate", "--config", "migrate.toml"]);
    assert_eq!(additions(db, "outbox"), ALL);
}

#[matrix(postgres, mysql, extended(mariadb), fixture = bare_on)]
fn a_partitioned_outbox_and_its_branch_get_the_default_additions(db: &Fixture) {
    db.ok(&["migrate", "--partition", "day", "--add-branch", "a"]);
    assert_eq!(additions(db, "outbox"), ALL);
}

#[matrix(postgres, fixture = bare_on)]
fn an_unrelated_transaction_does_not_hold_up_a_new_outbox_or_branch(db: &Fixture) {
    let mut report = db.connect();
    report.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    install_at(db, &db.url()).unwrap();
    db.ok(&["migrate", "--add-branch", "a"]);
    assert_eq!(additions(db, "outbox"), ALL);
}

#[matrix(extended(postgres, mysql), fixture = lean)]
fn an_open_producer_does_not_fail_the_start(db: &Fixture) {
    let mut producer = db.connect();
    producer.execute("BEGIN");
    producer.execute("DELETE FROM outbox WHERE event_type = 'a'");
    assert_eq!(install_at(db, &db.url()).unwrap().migrations, []);
}

#[matrix(postgres, mysql, fixture = bare_on)]
fn an_operator_s_grants_cover_the_history_if_the_outbox_has_or_will_have_it(db: &Fixture) {
    let covers_history = |options: &str| {
        let script = db.run_line(&format!("migrate --print --grant operator=support {options}")).succeeded();
        script.contains("posthaste_history")
    };
    assert!(covers_history(""));
    assert!(!covers_history("--lean"));

    db.ok(&["migrate", "--lean"]);
    assert!(!covers_history(""));
}

#[matrix(mysql, fixture = bare_on)]
fn an_outbox_with_the_json_layout_keeps_it(db: &Fixture) {
    block_on(async {
        let store = MySqlStore::new(MySqlOptions::new(db.url()).payload(Payload::Json)).unwrap();
        posthaste::install(&store).await.unwrap();
    });

    install_at(db, &db.url()).unwrap();
    assert_eq!(db.run(&["migrate"]).stderr, "");
    doctor(db, "").expect("payload", "info");
    // The server rounds the number, and its versions differ in the last digit.
    let published = published_number(db);
    assert!(published.starts_with("1.23456789012345") && published.ends_with("e16"), "{published}");
}
