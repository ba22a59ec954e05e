//! Runs SQL on any database.

use std::collections::BTreeMap;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts, OptsBuilder};
use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::{Engine, Fixture, RunResult, isolated_command, run};

/// Runs a script as the user of a fixture's URL, in its schema. If it is a SELECT, returns the first value, which must be text.
pub(crate) fn sql_at(url: &str, sql: &str) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let value = match url.split_once(':').unwrap() {
        ("sqlite", path) => on_sqlite(path, sql),
        ("mysql", _) => runtime.block_on(on_mysql(url, sql)),
        _ => runtime.block_on(on_postgres(url, sql)),
    };
    value.unwrap_or_default()
}

fn is_query(sql: &str) -> bool {
    sql.starts_with("SELECT") && !sql.contains(';')
}

fn on_sqlite(path: &str, sql: &str) -> Option<String> {
    let connection = rusqlite::Connection::open(path).unwrap();
    if is_query(sql) {
        return connection.query_row(sql, [], |row| row.get(0)).unwrap();
    }
    connection.execute_batch(sql).unwrap();
    None
}

async fn on_mysql(url: &str, sql: &str) -> Option<String> {
    let mut conn =
        Conn::new(OptsBuilder::from_opts(Opts::from_url(url).unwrap()).prefer_socket(false)).await.unwrap();
    let mut value = None;
    if is_query(sql) {
        value = conn.query_first(sql).await.unwrap().flatten();
    } else {
        conn.query_drop(sql).await.unwrap();
    }
    conn.disconnect().await.unwrap();
    value
}

async fn on_postgres(url: &str, sql: &str) -> Option<String> {
    let (client, connection) =
        tokio_postgres::connect(&url.replace("schema=", "options=-csearch_path%3D"), NoTls).await.unwrap();
    tokio::spawn(connection);
    client.simple_query(sql).await.unwrap().iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    })
}

impl Fixture {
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
                let mut conn = Conn::from_url(self.url() + "?prefer_socket=false").await.unwrap();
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

    /// Converts an expression in seconds from now to a stored time.
    pub(crate) fn time_from_now(&self, seconds: &str) -> String {
        let now = self.pick("strftime('%s')", "extract(epoch FROM now())", "UNIX_TIMESTAMP()");
        self.time(&format!("{now} + {seconds}"))
    }

    /// Converts an expression in Unix seconds to a stored time.
    pub(crate) fn time(&self, seconds: &str) -> String {
        match self.engine {
            Engine::Sqlite => format!("({seconds}) * 1000"),
            Engine::Postgres => format!("to_timestamp({seconds})"),
            Engine::MySql | Engine::MariaDb => format!("FROM_UNIXTIME({seconds})"),
        }
    }
}

pub(crate) fn run_mysql_client(fixture: &Fixture, options: &[&str], script: &str) -> RunResult {
    let opts = Opts::from_url(&fixture.url()).unwrap();
    let (host, port) = (format!("-h{}", opts.ip_or_hostname()), format!("-P{}", opts.tcp_port()));
    let user = format!("-u{}", opts.user().unwrap());
    let mut client =
        isolated_command("mariadb", &["--no-defaults", "-N", &host, &port, &user, &fixture.mysql().name]);
    client.envs(opts.pass().map(|password| ("MYSQL_PWD", password)));
    client.args(options);
    run(client, script.as_bytes())
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Runs statements on any PostgreSQL server.
pub(crate) fn postgres_sql(url: &str, sql: &str) {
    block_on(async {
        let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
        tokio::spawn(connection);
        client.batch_execute(sql).await.unwrap();
    });
}
