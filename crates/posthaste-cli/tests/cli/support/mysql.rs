//! A per-test database on a MySQL or MariaDB server.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Opts, OptsBuilder, Row, Value};
use posthaste_test_support::shared::{mariadb_url, mysql_url};

use super::Engine;

/// The password of the users that tests create.
pub(crate) const PASSWORD: &str = "m4rk3d-p4ssw0rd";

/// A database and an optional user of the same name, both dropped at the end of the test.
pub(crate) struct TestDatabase {
    engine: Engine,
    pub(crate) name: String,
}

impl TestDatabase {
    pub(crate) fn new(engine: Engine) -> Self {
        let name = format!("pt{}", &uuid::Uuid::new_v4().simple().to_string()[..24]);
        let created = execute(engine, &format!("CREATE DATABASE {name} DEFAULT CHARACTER SET utf8mb4"));
        created.unwrap_or_else(|error| panic!("no server at {}: {error}", admin_url(engine)));
        Self { engine, name }
    }

    pub(crate) fn url(&self) -> String {
        let url = admin_url(self.engine);
        let (server, _) = url.rsplit_once('/').unwrap();
        format!("{server}/{}", self.name)
    }

    /// Creates a user with `privileges` on the outbox, and returns its URL.
    pub(crate) fn user(&self, privileges: &str) -> String {
        let name = &self.name;
        self.sql(&format!("CREATE USER {name}@'%' IDENTIFIED BY '{PASSWORD}'"));
        self.sql(&format!("GRANT {privileges} ON {{}}.outbox TO {name}@'%'"));
        let opts = admin_options(self.engine);
        format!("mysql://{name}:{PASSWORD}@{}:{}/{name}", opts.ip_or_hostname(), opts.tcp_port())
    }

    /// Runs a statement with `{}` replaced by the database's name. Returns the first value of the last row.
    pub(crate) fn sql(&self, sql: &str) -> String {
        self.try_sql(sql).unwrap()
    }

    /// Like `sql`, without replacing `{}`.
    pub(crate) fn raw_sql(&self, sql: &str) {
        execute(self.engine, sql).unwrap();
    }

    /// Like `sql`, for a statement that may fail.
    pub(crate) fn try_sql(&self, sql: &str) -> Result<String, Error> {
        execute(self.engine, &sql.replace("{}", &self.name))
    }
}

impl Drop for TestDatabase {
    fn drop(&mut self) {
        for drop in [format!("DROP DATABASE {}", self.name), format!("DROP USER IF EXISTS {}@'%'", self.name)]
        {
            if let Err(error) = execute(self.engine, &drop) {
                eprintln!("the database of a test could not be dropped: {error}");
            }
        }
    }
}

fn admin_url(engine: Engine) -> String {
    if engine == Engine::MariaDb { mariadb_url() } else { mysql_url() }
}

fn admin_options(engine: Engine) -> Opts {
    let options = Opts::from_url(&admin_url(engine)).unwrap();
    OptsBuilder::from_opts(options).prefer_socket(false).into()
}

fn execute(engine: Engine, sql: &str) -> Result<String, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut conn = Conn::new(admin_options(engine)).await?;
        let rows: Vec<Row> = conn.query(sql).await?;
        conn.disconnect().await?;
        let value = rows.last().and_then(|row| row.as_ref(0)).cloned();
        Ok(match value {
            Some(Value::Bytes(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
            _ => String::new(),
        })
    })
}
