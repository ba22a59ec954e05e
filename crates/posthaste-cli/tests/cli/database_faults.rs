//! The relay and the commands on databases that were damaged, restricted or replaced.

/// Runs functions that take a [`Db`] as tests on every database.
macro_rules! on_every_database {
    ($($test:ident),*) => {
        on_every_database!(@ sqlite, Sqlite, $($test),*);
        on_every_database!(@ postgres, Postgres, $($test),*);
        on_every_database!(@ mysql, MySql, $($test),*);
        on_every_database!(@ mariadb, MariaDb, $($test),*);
    };
    (@ $module:ident, $engine:ident, $($test:ident),*) => {
        mod $module {
            use crate::database_faults::{Db, Engine};
            $(#[test] fn $test() { Db::new(Engine::$engine, &[]).iter().for_each(super::$test); })*
        }
    };
}

pub(crate) use on_every_database;

mod character_sets;
mod clock_steps;
mod dry_run;
mod engines;
mod leaks;
mod locked_rows;
mod multi_primary;
mod odd_rows;
mod partitions;
mod printed_sql;
mod refused_writes;
mod relay_health;
mod renames;
mod rewinds;
mod rewriting_proxy;
mod search_path;
mod shards;
mod side_tables;
mod twin_servers;
mod typed_keys;
mod velmie;

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::mysql_server::Kind;
use crate::support::{Fixture, RunResult, Running, isolated_command, run, until};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Sqlite,
    Postgres,
    MySql,
    MariaDb,
}

/// A migrated outbox that the test can reach with plain SQL.
pub(crate) struct Db {
    fixture: Fixture,
    engine: Engine,
}

impl std::ops::Deref for Db {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.fixture
    }
}

impl Db {
    /// On servers, creates more lanes than the default, so that a repair that assumes the default loses some.
    pub(crate) fn new(engine: Engine, options: &[&str]) -> Option<Self> {
        let fixture = match engine {
            Engine::Sqlite => return Some(Self { fixture: Fixture::new(), engine }),
            Engine::Postgres => Fixture::bare_on_postgres()?,
            Engine::MySql => Fixture::bare_on_mysql(Kind::MySql),
            Engine::MariaDb => Fixture::bare_on_mysql(Kind::MariaDb),
        };
        fixture.ok(&[&["migrate", "--lanes", "70"], options].concat());
        Some(Self { fixture, engine })
    }

    /// Runs statements in one session, with unqualified table names.
    pub(crate) fn sql(&self, sql: &str) {
        match self.engine {
            Engine::Sqlite => {
                let connection = rusqlite::Connection::open(self.database()).unwrap();
                connection.busy_timeout(Duration::from_mins(1)).unwrap();
                connection.execute_batch(sql).unwrap();
            }
            Engine::Postgres => drop(self.schema().sql(&format!("SET search_path = {{}}; {sql}"))),
            Engine::MySql | Engine::MariaDb => block_on(async {
                use mysql_async::prelude::Queryable;
                let mut conn =
                    mysql_async::Conn::from_url(self.url() + "?prefer_socket=false").await.unwrap();
                for statement in sql.split(';') {
                    conn.query_drop(statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
                }
                conn.disconnect().await.unwrap();
            }),
        }
    }

    /// Inserts up to a million rows. Each column's expression can use `n`, which counts from 0. The ids are in no order.
    pub(crate) fn generate(&self, rows: usize, columns: &[(&str, &str)]) {
        let id = match self.engine {
            Engine::Sqlite => "printf('%08x-0000-7000-8000-%012x', n * 7919 % 10007, n)",
            Engine::Postgres => "overlay(md5(n::text) PLACING '70008' FROM 13)::uuid",
            Engine::MySql | Engine::MariaDb => "UNHEX(CONCAT('01', LEFT(SHA2(n, 256), 30)))",
        };
        let mut values = BTreeMap::from([
            ("id", id),
            ("event_type", "n"),
            ("aggregate_type", "'order'"),
            ("aggregate_id", "n"),
            ("payload", "'1'"),
        ]);
        values.extend(columns.iter().copied());
        let (names, values): (Vec<_>, Vec<_>) = values.into_iter().unzip();
        self.sql(&format!(
            "INSERT INTO outbox ({}) WITH RECURSIVE d (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM d WHERE i < 999)
             SELECT {} FROM (SELECT a.i * 1000 + b.i AS n FROM d a, d b WHERE a.i * 1000 < {rows}) numbers
             WHERE n < {rows} ORDER BY numbers.n",
            names.join(", "),
            values.join(", ")
        ));
    }

    /// Converts an expression in Unix seconds to a stored time.
    pub(crate) fn time(&self, seconds: &str) -> String {
        match self.engine {
            Engine::Sqlite => format!("({seconds}) * 1000"),
            Engine::Postgres => format!("to_timestamp({seconds})"),
            Engine::MySql | Engine::MariaDb => format!("FROM_UNIXTIME({seconds})"),
        }
    }

    fn until_settled(&self) {
        until("an empty outbox", || self.status()["ready"] == 0);
    }
}

/// Pipes a script into the `mariadb` client, connected to a test's database.
fn mysql_client(fixture: &Fixture, script: &str) -> String {
    run_mysql_client(fixture, &[], script).succeeded()
}

pub(crate) fn run_mysql_client(fixture: &Fixture, options: &[&str], script: &str) -> RunResult {
    let opts = mysql_async::Opts::from_url(&fixture.url()).unwrap();
    let (host, port) = (format!("-h{}", opts.ip_or_hostname()), format!("-P{}", opts.tcp_port()));
    let user = format!("-u{}", opts.user().unwrap());
    let mut client =
        isolated_command("mariadb", &["--no-defaults", "-N", &host, &port, &user, &fixture.mysql().name]);
    client.envs(opts.pass().map(|password| ("MYSQL_PWD", password)));
    client.args(options);
    run(client, script.as_bytes())
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Runs statements on any PostgreSQL server.
pub(crate) fn postgres_sql(url: &str, sql: &str) {
    block_on(async {
        let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        client.batch_execute(sql).await.unwrap();
    });
}

fn next_messages(relay: &mut Running, count: usize) -> Vec<Value> {
    (0..count).map(|_| serde_json::from_str(&relay.line()).unwrap()).collect()
}

/// The first statement that an error quotes in backticks.
pub(crate) fn suggested_fix(text: &str) -> &str {
    text.split('`').nth(1).unwrap_or_else(|| panic!("no fix in {text}"))
}
