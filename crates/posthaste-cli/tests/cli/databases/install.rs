//! The library's `install`, compared with what the binary installs.

use std::sync::Arc;

use futures_util::future::try_join_all;
use posthaste::{Admin, Installation};
use posthaste_mysql::{MySqlOptions, MySqlStore, Payload};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use posthaste_test_macros::matrix;

use crate::support::{Engine, Fixture, block_on};

const INDEXES: [&str; 3] = ["aggregate-index", "idempotency-key-index", "time-index"];

fn open(db: &Fixture, url: &str) -> Arc<dyn Admin> {
    match db.engine {
        Engine::Sqlite => {
            Arc::new(SqliteStore::open(db.database(), SqliteOptions::default().create(true)).unwrap())
        }
        Engine::Postgres => Arc::new(PostgresStore::new(PostgresOptions::new(url)).unwrap()),
        Engine::MySql | Engine::MariaDb => Arc::new(MySqlStore::new(MySqlOptions::new(url)).unwrap()),
    }
}

pub(crate) fn install_at(db: &Fixture, url: &str) -> Result<Installation, posthaste::Error> {
    block_on(async { posthaste::install(&open(db, url)).await })
}

fn install(db: &Fixture) -> Installation {
    install_at(db, &db.url()).unwrap()
}

fn assert_as_from_init(db: &Fixture) {
    db.ok(&["init", "--to", "null"]);
    assert_eq!(db.ok(&["migrate", "--check", "--config", "posthaste.toml"]), "up to date\n");
}

#[matrix(sqlite, postgres, mysql, extended(mariadb), fixture = bare_on)]
fn concurrent_calls_install_what_the_file_from_init_does(db: &Fixture) {
    let installations = block_on(async {
        let stores = [(); 4].map(|()| open(db, &db.url()));
        try_join_all(stores.iter().map(posthaste::install)).await.unwrap()
    });
    assert_eq!(installations.iter().filter(|it| !it.migrations.is_empty()).count(), 1);
    assert_as_from_init(db);

    db.enqueue_one(&["--event-type", "a", "--payload", "25000000000000000001"]);
    let again = install(db);
    assert!(again.migrations.is_empty() && again.command().is_none(), "{again:?}");
    assert_eq!(db.drain()[0]["payload"], "25000000000000000001");
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn the_indexes_of_an_outbox_with_messages_are_left_to_migrate(db: &Fixture) {
    db.enqueue_one(&["--event-type", "a", "--payload", "1"]);
    db.drain();
    db.ok(&["migrate", "--add-branch", "a"]);

    let installation = install(db);
    assert_eq!(installation.remaining, INDEXES);
    db.run_line(installation.command().unwrap().strip_prefix("posthaste ").unwrap()).succeeded();
    assert_as_from_init(db);
}

#[matrix(extended(postgres, mysql, mariadb), fixture = bare_on)]
fn an_empty_outbox_with_partitions_and_a_branch_is_completed(db: &Fixture) {
    db.ok(&["migrate", "--partition", "day", "--add-branch", "a"]);
    assert_eq!(install(db).command(), None);
    assert_as_from_init(db);
}

#[matrix(postgres, fixture = bare_on)]
fn an_unrelated_transaction_does_not_hold_up_the_start(db: &Fixture) {
    let mut report = db.connect();
    report.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    assert_eq!(install(db).command(), None);
}

#[matrix(extended(postgres, mysql))]
fn an_open_producer_does_not_fail_the_start(db: &Fixture) {
    let mut producer = db.connect();
    producer.execute("BEGIN");
    producer.execute("DELETE FROM outbox WHERE event_type = 'a'");
    assert_eq!(install(db).remaining.len(), INDEXES.len() + 1);
}

#[matrix(mysql, fixture = bare_on)]
fn a_chosen_layout_is_kept(db: &Fixture) {
    block_on(async {
        let store = MySqlStore::new(MySqlOptions::new(db.url()).payload(Payload::Json)).unwrap();
        posthaste::install(&store).await.unwrap();
        assert!(store.rewrites_payloads().await.unwrap());
    });
}
