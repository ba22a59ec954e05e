//! A per-test database on the shared PostgreSQL server.

use std::sync::Arc;

use posthaste_test_support::shared::{pooler_url, postgres_url};
use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

/// A database and an optional role of the same name, both dropped at the end of the test.
///
/// `status` and `doctor` search a whole database for outboxes, so tests cannot share one.
struct Database {
    name: String,
}

impl Database {
    fn create(name: String) -> Self {
        let created = execute(&postgres_url(), &format!("CREATE DATABASE {name} TEMPLATE template0"));
        created.unwrap_or_else(|error| panic!("cannot create a database at {}: {error:?}", postgres_url()));
        Self { name }
    }

    /// Replaces the database in the URL of a server or a pooler.
    fn url_at(&self, url: &str) -> String {
        let (location, query) = url.split_at(url.find('?').unwrap_or(url.len()));
        let server: Vec<_> = location.split('/').take(3).collect();
        format!("{}/{}{query}", server.join("/"), self.name)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        for statement in ["DROP DATABASE {} WITH (FORCE)", "DROP ROLE IF EXISTS {}"] {
            if let Err(error) = execute(&postgres_url(), &statement.replace("{}", &self.name)) {
                eprintln!("the database of a test could not be dropped: {error:?}");
            }
        }
    }
}

fn unique_name() -> String {
    format!("posthaste_test_{}", uuid::Uuid::new_v4().simple())
}

/// A schema in a database that no other test uses.
pub(crate) struct Schema {
    pub(crate) name: String,
    database: Arc<Database>,
}

/// The server's URL with another user, and optionally another host or database.
pub(crate) fn url_with(user: &str, host: Option<&str>, database: Option<&str>) -> String {
    let config: tokio_postgres::Config = postgres_url().parse().unwrap();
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
    /// Creates a schema in a new database of the same name.
    pub(crate) fn new() -> Self {
        let name = unique_name();
        Self::create(name.clone(), Arc::new(Database::create(name)))
    }

    /// Creates a schema with this name in a new database.
    pub(crate) fn named(name: &str) -> Self {
        Self::create(name.to_owned(), Arc::new(Database::create(unique_name())))
    }

    /// Creates another schema in the same database.
    pub(crate) fn sibling(&self) -> Self {
        Self::create(unique_name(), self.database.clone())
    }

    fn create(name: String, database: Arc<Database>) -> Self {
        let schema = Self { name, database };
        schema.sql("CREATE SCHEMA {}");
        schema
    }

    /// The database's URL, which selects no schema.
    pub(crate) fn database_url(&self) -> String {
        self.database.url_at(&postgres_url())
    }

    /// Like `database_url`, through the shared pooler.
    pub(crate) fn pooled_url(&self) -> String {
        self.database.url_at(&pooler_url())
    }

    /// The schema's URL for a user, given as `role` or `role:password`.
    pub(crate) fn url_as(&self, user: &str) -> String {
        format!("{}?schema={}", url_with(user, None, Some(&self.database.name)), self.name)
    }

    pub(crate) fn url(&self) -> String {
        let url = self.database_url();
        let separator = if url.contains('?') { '&' } else { '?' };
        format!("{url}{separator}schema={}", self.name)
    }

    /// Runs SQL with `{}` replaced by the schema's name. Returns the first value of the last row.
    pub(crate) fn sql(&self, sql: &str) -> String {
        self.raw_sql(&sql.replace("{}", &self.name))
    }

    /// Like `sql`, without replacing `{}`.
    pub(crate) fn raw_sql(&self, sql: &str) -> String {
        execute(&self.database_url(), sql).unwrap()
    }

    /// Runs SQL in a transaction that stays open until the result is dropped.
    pub(crate) fn hold(&self, sql: &str) -> OpenTransaction {
        let sql = format!("BEGIN; {}", sql.replace("{}", &self.name));
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap();
        let client = runtime.block_on(async {
            let (client, connection) = tokio_postgres::connect(&self.database_url(), NoTls).await.unwrap();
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
        self.url_as(&login)
    }

    /// Creates a role with the schema's name and no privileges, and returns its URL.
    pub(crate) fn role(&self) -> String {
        self.sql("CREATE ROLE {} LOGIN");
        self.url_as(&self.name)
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

fn execute(url: &str, sql: &str) -> Result<String, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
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
