//! A per-test schema on a PostgreSQL server.

use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

/// A schema and an optional role of the same name, both dropped at the end of the test.
pub(crate) struct Schema {
    pub(crate) name: String,
}

/// The server's URL. `POSTHASTE_TEST_POSTGRES` overrides it.
pub(crate) fn server_url() -> String {
    std::env::var("POSTHASTE_TEST_POSTGRES")
        .unwrap_or_else(|_| "postgres://postgres@127.0.0.1:5432/test".to_owned())
}

/// The server's URL with another user, and optionally another host or database.
pub(crate) fn url_with(user: &str, host: Option<&str>, database: Option<&str>) -> String {
    let config: tokio_postgres::Config = server_url().parse().unwrap();
    let own_host = match config.get_hosts() {
        [tokio_postgres::config::Host::Tcp(host), ..] => host.clone(),
        other => panic!("the test's server is not on TCP: {other:?}"),
    };
    let port = config.get_ports().first().copied().unwrap_or(5432);
    let host = host.map_or(format!("{own_host}:{port}"), str::to_owned);
    let database = database.or(config.get_dbname()).unwrap_or("postgres");
    format!("postgres://{user}@{host}/{database}")
}

impl Schema {
    /// Creates a schema. A missing server fails the test.
    #[expect(clippy::unnecessary_wraps, reason = "the same signature as the store fixtures")]
    pub(crate) fn new() -> Option<Self> {
        Some(Self::named(format!("posthaste_test_{}", uuid::Uuid::new_v4().simple())))
    }

    /// Creates a schema, and replaces one that a killed run has left. No other test may use the name.
    pub(crate) fn named(name: String) -> Self {
        match execute(&format!("DROP SCHEMA IF EXISTS {name} CASCADE; CREATE SCHEMA {name}")) {
            Ok(_) => Self { name },
            Err(error) => panic!("no PostgreSQL at {}: {error}", server_url()),
        }
    }

    pub(crate) fn url(&self) -> String {
        let url = server_url();
        let separator = if url.contains('?') { '&' } else { '?' };
        format!("{url}{separator}schema={}", self.name)
    }

    /// Runs SQL with `{}` replaced by the schema's name. Returns the first value of the last row.
    pub(crate) fn sql(&self, sql: &str) -> String {
        self.raw_sql(&sql.replace("{}", &self.name))
    }

    /// Like `sql`, without replacing `{}`.
    #[expect(clippy::unused_self, reason = "requires the test to have its own schema")]
    pub(crate) fn raw_sql(&self, sql: &str) -> String {
        execute(sql).unwrap()
    }

    /// Runs SQL in a transaction that stays open until the result is dropped.
    pub(crate) fn hold(&self, sql: &str) -> OpenTransaction {
        let sql = format!("BEGIN; {}", sql.replace("{}", &self.name));
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap();
        let client = runtime.block_on(async {
            let (client, connection) = tokio_postgres::connect(&server_url(), NoTls).await.unwrap();
            tokio::spawn(connection);
            client.batch_execute(&sql).await.unwrap();
            client
        });
        OpenTransaction { client, runtime }
    }

    /// Creates a superuser with the schema's name and a password, and returns its URL.
    pub(crate) fn superuser(&self, password: &str) -> String {
        self.sql(&format!("CREATE ROLE {{}} LOGIN SUPERUSER PASSWORD '{password}'"));
        let login = format!("{}:{password}", self.name);
        format!("{}?schema={}", url_with(&login, None, None), self.name)
    }

    /// Creates a role with the schema's name and no privileges, and returns its URL.
    pub(crate) fn role(&self) -> String {
        self.sql("CREATE ROLE {} LOGIN");
        format!("{}?schema={}", url_with(&self.name, None, None), self.name)
    }
}

/// An open transaction, rolled back when dropped.
pub(crate) struct OpenTransaction {
    client: Client,
    runtime: tokio::runtime::Runtime,
}

impl Drop for OpenTransaction {
    fn drop(&mut self) {
        self.runtime.block_on(self.client.batch_execute("ROLLBACK")).unwrap();
    }
}

impl Drop for Schema {
    fn drop(&mut self) {
        let drop = "SET lock_timeout = '10s'; SET client_min_messages = warning; \
                    DROP SCHEMA IF EXISTS {} CASCADE; DROP ROLE IF EXISTS {}";
        if let Err(error) = execute(&drop.replace("{}", &self.name)) {
            eprintln!("the schema of a test could not be dropped: {error}");
        }
    }
}

fn execute(sql: &str) -> Result<String, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let (client, connection) = tokio_postgres::connect(&server_url(), NoTls).await?;
        let connection = tokio::spawn(connection);
        let value = value(&client, sql).await;
        drop(client);
        let _ = connection.await;
        value
    })
}

async fn value(client: &Client, sql: &str) -> Result<String, Error> {
    let messages = client.simple_query(sql).await?;
    let last = messages.iter().rev().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    Ok(last.unwrap_or_default().to_owned())
}
