//! A session on any kind of database.

use mysql_async::prelude::Queryable;
use tokio::runtime::Runtime;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::{Engine, Fixture};

enum Link {
    Sqlite(rusqlite::Connection),
    Postgres(tokio_postgres::Client),
    MySql(mysql_async::Conn),
}

pub(crate) struct Client {
    link: Link,
    runtime: Runtime,
}

impl Fixture {
    pub(crate) fn connect(&self) -> Client {
        self.connect_to(&self.url())
    }

    /// A connection with standard SQL's quotes and string literals.
    pub(crate) fn connect_to(&self, url: &str) -> Client {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (link, setup) = runtime.block_on(async {
            match self.engine {
                Engine::Sqlite => {
                    let connection = rusqlite::Connection::open(self.database()).unwrap();
                    (Link::Sqlite(connection), "PRAGMA busy_timeout = 60000".to_owned())
                }
                Engine::Postgres => {
                    let (url, schema) = url.rsplit_once("schema=").unwrap();
                    let (client, connection) =
                        tokio_postgres::connect(&url[..url.len() - 1], NoTls).await.unwrap();
                    tokio::spawn(connection);
                    (Link::Postgres(client), format!("SET search_path = {schema}"))
                }
                Engine::MySql | Engine::MariaDb => {
                    let options = mysql_async::OptsBuilder::from_opts(url).prefer_socket(false);
                    let setup = "SET sql_mode = CONCAT(@@sql_mode, ',ANSI_QUOTES,NO_BACKSLASH_ESCAPES')";
                    (Link::MySql(mysql_async::Conn::new(options).await.unwrap()), setup.to_owned())
                }
            }
        });
        let mut client = Client { link, runtime };
        client.execute(&setup);
        client
    }

    /// Runs standard SQL. [`sql`](Self::sql) takes the database's own quotes and escapes.
    pub(crate) fn execute(&self, sql: &str) {
        self.connect().execute(sql);
    }

    pub(crate) fn value(&self, sql: &str) -> String {
        self.connect().value(sql)
    }
}

impl Client {
    /// Runs statements, and returns the number of rows that the last one affected.
    #[track_caller]
    pub(crate) fn execute(&mut self, sql: &str) -> u64 {
        self.try_run(sql, false).unwrap().0
    }

    /// The first value of a query.
    #[track_caller]
    pub(crate) fn value(&mut self, sql: &str) -> String {
        self.try_run(sql, true).unwrap().1
    }

    /// The id that the driver reports for the last INSERT.
    pub(crate) fn insert_id(&self) -> Option<u64> {
        match &self.link {
            Link::Sqlite(connection) => connection.last_insert_rowid().try_into().ok(),
            Link::MySql(conn) => conn.last_insert_id(),
            Link::Postgres(_) => None,
        }
    }

    pub(crate) fn try_run(
        &mut self,
        sql: &str,
        is_query: bool,
    ) -> Result<(u64, String), posthaste::BoxError> {
        let (mut affected, mut value) = (0, String::new());
        match &mut self.link {
            Link::Sqlite(connection) if is_query => {
                value = match connection.query_row(sql, [], |row| row.get(0))? {
                    rusqlite::types::Value::Integer(number) => number.to_string(),
                    rusqlite::types::Value::Text(text) => text,
                    other => format!("{other:?}"),
                };
            }
            Link::Sqlite(connection) => {
                connection.execute_batch(sql)?;
                affected = connection.changes();
            }
            Link::Postgres(client) => {
                for message in self.runtime.block_on(client.simple_query(sql))? {
                    match message {
                        SimpleQueryMessage::Row(row) => row.get(0).unwrap_or_default().clone_into(&mut value),
                        SimpleQueryMessage::CommandComplete(rows) => affected = rows,
                        _ => {}
                    }
                }
            }
            Link::MySql(conn) => {
                let rows: Vec<mysql_async::Row> = self.runtime.block_on(conn.query(sql))?;
                value = rows.first().and_then(|row| row.get(0)).unwrap_or_default();
                affected = conn.affected_rows();
            }
        }
        Ok((affected, value))
    }
}
