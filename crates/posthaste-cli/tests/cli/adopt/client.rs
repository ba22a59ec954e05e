//! A producer's connection to any kind of database, and the tables that tests adopt.

use mysql_async::prelude::Queryable;
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::mysql_server::Kind;
use crate::support::{Fixture, RunResult};

/// The columns of [`Db::create_events`].
pub(crate) const EVENTS: &str = "--from events --id-column id --topic-column topic --key-column account --payload-column body \
    --headers-column meta --content-type-column mime --available-at-column due --status-column state --sent-value sent \
    --dead-value dead --error-column error";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Sqlite,
    Postgres,
    MySql,
    MariaDb,
}

/// A migrated outbox.
pub(crate) struct Db {
    pub(crate) engine: Engine,
    pub(crate) fixture: Fixture,
}

enum Link {
    Sqlite(rusqlite::Connection),
    Postgres(tokio_postgres::Client),
    MySql(mysql_async::Conn),
}

pub(crate) struct Client {
    link: Link,
    runtime: Runtime,
}

impl Db {
    pub(crate) fn new(engine: Engine) -> Self {
        let db = Self::bare(engine);
        db.fixture.ok(&["migrate"]);
        db
    }

    pub(crate) fn bare(engine: Engine) -> Self {
        let fixture = match engine {
            Engine::Sqlite => Fixture::bare(),
            Engine::Postgres => Fixture::bare_on_postgres().unwrap(),
            Engine::MySql => Fixture::bare_on_mysql(Kind::MySql),
            Engine::MariaDb => Fixture::bare_on_mysql(Kind::MariaDb),
        };
        Self { engine, fixture }
    }

    pub(crate) fn is_mysql(&self) -> bool {
        matches!(self.engine, Engine::MySql | Engine::MariaDb)
    }

    pub(crate) fn pick<T>(&self, sqlite: T, postgres: T, mysql: T) -> T {
        match self.engine {
            Engine::Sqlite => sqlite,
            Engine::Postgres => postgres,
            Engine::MySql | Engine::MariaDb => mysql,
        }
    }

    pub(crate) fn connect(&self) -> Client {
        self.connect_to(&self.fixture.url())
    }

    /// A connection with standard SQL's quotes and string literals.
    pub(crate) fn connect_to(&self, url: &str) -> Client {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (link, setup) = runtime.block_on(async {
            match self.engine {
                Engine::Sqlite => {
                    let connection = rusqlite::Connection::open(self.fixture.database()).unwrap();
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

    pub(crate) fn sql(&self, sql: &str) {
        self.connect().execute(sql);
    }

    pub(crate) fn value(&self, sql: &str) -> String {
        self.connect().value(sql)
    }

    pub(crate) fn run(&self, line: &str) -> RunResult {
        self.fixture.run(&line.split_whitespace().collect::<Vec<_>>())
    }

    /// Runs `adopt --json`, which must succeed.
    pub(crate) fn adopt(&self, options: &str) -> Value {
        serde_json::from_str(&self.run(&format!("adopt --json {options}")).succeeded()).unwrap()
    }

    /// The severity and message of each of `doctor`'s findings about adoption.
    pub(crate) fn findings(&self) -> String {
        findings(&self.run("doctor --json").stdout)
    }

    /// Runs an INSERT while the triggers on its table do not fire.
    pub(crate) fn bypass_triggers(&self, insert: &str) {
        if self.engine == Engine::Postgres {
            return self.sql(&format!("SET session_replication_role = replica; {insert}"));
        }
        let table = insert.split(' ').nth(2).unwrap();
        let all = if self.is_mysql() {
            format!(
                "SELECT TRIGGER_NAME AS name, CONCAT_WS(' ', 'CREATE TRIGGER', TRIGGER_NAME, ACTION_TIMING, \
                 'INSERT ON {table} FOR EACH ROW', ACTION_STATEMENT) AS code FROM information_schema.TRIGGERS \
                 WHERE TRIGGER_SCHEMA = DATABASE() AND EVENT_OBJECT_TABLE = '{table}'"
            )
        } else {
            format!(
                "SELECT name, sql AS code FROM sqlite_master WHERE type = 'trigger' AND tbl_name = '{table}'"
            )
        };
        let (mut client, mut definitions) = (self.connect(), Vec::new());
        while client.value(&format!("SELECT count(*) FROM ({all}) t")) != "0" {
            let [name, code] =
                ["name", "code"].map(|it| client.value(&format!("SELECT {it} FROM ({all}) t ORDER BY name")));
            client.execute(&format!("DROP TRIGGER {name}"));
            definitions.push(code);
        }
        client.execute(insert);
        for definition in definitions {
            client.execute(&definition);
        }
    }

    /// Creates a home-made outbox with a status.
    pub(crate) fn create_events(&self, name: &str) {
        let id = self.pick("INTEGER", "bigserial", "BIGINT AUTO_INCREMENT");
        let time = self.pick("TEXT", "timestamptz", "DATETIME");
        self.sql(&format!(
            "CREATE TABLE {name} (id {id} PRIMARY KEY, topic TEXT, account TEXT, body TEXT, meta TEXT, mime TEXT, due {time}, \
             state VARCHAR(10) DEFAULT 'new', error TEXT)"
        ));
    }

    /// Creates the table of Debezium's documentation, under a name that needs quotes.
    pub(crate) fn create_debezium(&self) {
        let (id, payload) = self.pick(("BLOB", "TEXT"), ("uuid", "jsonb"), ("BINARY(16)", "JSON"));
        self.sql(&format!(
            "CREATE TABLE \"Outbox'Event\" (id {id} PRIMARY KEY, aggregatetype VARCHAR(255) NOT NULL, \
             \"AggregateId\" VARCHAR(255) NOT NULL, type VARCHAR(255) NOT NULL, payload {payload})"
        ));
    }

    /// A version 4 UUID as an SQL literal for [`create_debezium`](Self::create_debezium), and as text.
    pub(crate) fn uuid(&self, number: u8) -> (String, String) {
        let text = format!("ff47e190-0402-4048-bc2c-89dd54343c{number:02x}");
        let bytes = format!("X'{}'", text.replace('-', ""));
        (self.pick(bytes.clone(), format!("'{text}'"), bytes), text)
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

/// The text in one field of each message.
pub(crate) fn field<'a>(messages: &'a [Value], name: &str) -> Vec<&'a str> {
    messages.iter().map(|message| message[name].as_str().unwrap_or_default()).collect()
}

/// The severity and message of each finding about adoption.
pub(crate) fn findings(stdout: &str) -> String {
    let report: Value = serde_json::from_str(stdout).unwrap();
    let findings = report["findings"].as_array().unwrap().iter().filter(|it| it["check"] == "adoption");
    findings
        .map(|it| format!("{} {}", it["severity"].as_str().unwrap(), it["message"]))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Declares a test on each engine for functions that take a [`Db`]. The first argument is its constructor.
macro_rules! on_every_engine {
    ($open:ident: $($test:ident),+) => {
        on_every_engine!(@one sqlite Sqlite $open $($test)+);
        on_every_engine!(@one postgres Postgres $open $($test)+);
        on_every_engine!(@one mysql MySql $open $($test)+);
        on_every_engine!(@one mariadb MariaDb $open $($test)+);
    };
    (@one $module:ident $engine:ident $open:ident $($test:ident)+) => {
        mod $module {
            use $crate::adopt::client::{Db, Engine};
            $(#[test] fn $test() { super::$test(&Db::$open(Engine::$engine)); })+
        }
    };
}
pub(crate) use on_every_engine;
