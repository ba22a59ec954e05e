//! A per-test database on a MySQL or MariaDB server.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Opts, OptsBuilder, Row, Value};

/// The two kinds of server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    MySql,
    MariaDb,
}

pub(crate) const KINDS: [Kind; 2] = [Kind::MySql, Kind::MariaDb];

impl Kind {
    /// The server's URL. `ci/servers/mysql` and `ci/servers/mariadb` start the servers.
    fn server_url(self) -> String {
        let (variable, default) = match self {
            Self::MySql => ("POSTHASTE_TEST_MYSQL", "mysql://root@127.0.0.1:33069/mysql"),
            Self::MariaDb => ("POSTHASTE_TEST_MARIADB", "mysql://root@127.0.0.1:3306/mysql"),
        };
        std::env::var(variable).unwrap_or_else(|_| default.to_owned())
    }

    fn opts(self) -> Opts {
        let opts = Opts::from_url(&self.server_url()).unwrap();
        OptsBuilder::from_opts(opts).prefer_socket(false).into()
    }
}

/// The password of the users that tests create.
pub(crate) const PASSWORD: &str = "m4rk3d-p4ssw0rd";

/// A database and an optional user of the same name, both dropped at the end of the test.
pub(crate) struct TestDatabase {
    kind: Kind,
    pub(crate) name: String,
}

impl TestDatabase {
    pub(crate) fn new(kind: Kind) -> Self {
        let name = format!("pt{}", &uuid::Uuid::new_v4().simple().to_string()[..24]);
        let created = execute(kind, &format!("CREATE DATABASE {name} DEFAULT CHARACTER SET utf8mb4"));
        created.unwrap_or_else(|error| panic!("no server at {}: {error}", kind.server_url()));
        Self { kind, name }
    }

    pub(crate) fn url(&self) -> String {
        let url = self.kind.server_url();
        let (server, _) = url.rsplit_once('/').unwrap();
        format!("{server}/{}", self.name)
    }

    /// Creates a user with `privileges` on the outbox, and returns its URL.
    pub(crate) fn user(&self, privileges: &str) -> String {
        let name = &self.name;
        self.sql(&format!("CREATE USER {name}@'%' IDENTIFIED BY '{PASSWORD}'"));
        self.sql(&format!("GRANT {privileges} ON {{}}.outbox TO {name}@'%'"));
        let opts = self.kind.opts();
        format!("mysql://{name}:{PASSWORD}@{}:{}/{name}", opts.ip_or_hostname(), opts.tcp_port())
    }

    /// Runs a statement with `{}` replaced by the database's name. Returns the first value of the last row.
    pub(crate) fn sql(&self, sql: &str) -> String {
        self.try_sql(sql).unwrap()
    }

    /// Like `sql`, without replacing `{}`.
    pub(crate) fn raw_sql(&self, sql: &str) {
        execute(self.kind, sql).unwrap();
    }

    /// Like `sql`, for a statement that may fail.
    pub(crate) fn try_sql(&self, sql: &str) -> Result<String, Error> {
        execute(self.kind, &sql.replace("{}", &self.name))
    }
}

impl Drop for TestDatabase {
    fn drop(&mut self) {
        for drop in [format!("DROP DATABASE {}", self.name), format!("DROP USER IF EXISTS {}@'%'", self.name)]
        {
            if let Err(error) = execute(self.kind, &drop) {
                eprintln!("the database of a test could not be dropped: {error}");
            }
        }
    }
}

fn execute(kind: Kind, sql: &str) -> Result<String, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut conn = Conn::new(kind.opts()).await?;
        let rows: Vec<Row> = conn.query(sql).await?;
        conn.disconnect().await?;
        let value = rows.last().and_then(|row| row.as_ref(0)).cloned();
        Ok(match value {
            Some(Value::Bytes(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
            _ => String::new(),
        })
    })
}
