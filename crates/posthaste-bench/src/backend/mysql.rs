//! A temporary database on MySQL or MariaDB.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use mysql_async::prelude::{FromRow, Queryable};
use mysql_async::{Conn, IsolationLevel, Row, Statement, Transaction, TxOpts, Value};
use posthaste::{Admin, Message, Outbox};
use posthaste_connect::pool::PasswordProvider;
use posthaste_connect::with_database;
use posthaste_mysql::{MySqlOptions, MySqlStore, Payload};
use tokio::sync::Mutex;

use super::{AdminStore, Backend, Batches, Count, Counters, HistoryRows, OpenTransaction, Table};
use crate::latency::micros;
use crate::server_cpu::cpu_with_children;
use crate::{Error, Layout, Load, Partition, Writer};

pub(crate) struct MySqlBackend {
    name: String,
    options: MySqlOptions,
    relay_options: MySqlOptions,
    /// It has no default database, so the statement counter excludes it.
    conn: Mutex<Conn>,
    /// The first column of the outbox's primary key, and its value in the last marked row.
    cursor: Mutex<Option<(String, Value)>>,
    /// The server's process id, if it runs on this machine.
    server: Option<u32>,
}

impl MySqlBackend {
    pub(crate) async fn create(
        url: &str,
        relay_url: &str,
        password: Option<&PasswordProvider>,
        name: &str,
        load: &Load,
    ) -> Result<Self, Error> {
        let mut conn = connect(&options_for(url, password)).await?;
        let mut options = options_for(&with_database(url, name), password);
        if load.layout == Some(Layout::Json) {
            options.payload = Payload::Json;
        }
        options.partition = load.partition.map(|partition| match partition {
            Partition::Day => posthaste_mysql::Partition::Day,
            Partition::Month => posthaste_mysql::Partition::Month,
        });
        let mut relay_options = options.clone();
        relay_options.url = with_database(relay_url, name);
        let server = server_pid(&mut conn).await;
        let (name, conn) = (name.to_owned(), Mutex::new(conn));
        let backend = Self { name, options, relay_options, conn, cursor: Mutex::default(), server };
        // Clearing a table may have to wait for the rollback of a large transaction.
        backend.execute("SET SESSION lock_wait_timeout = 600").await?;
        backend.execute("CREATE DATABASE {db} DEFAULT CHARACTER SET utf8mb4").await?;
        Ok(backend)
    }

    async fn execute(&self, sql: &str) -> Result<(), Error> {
        self.conn.lock().await.query_drop(sql.replace("{db}", &self.name)).await.map_err(Error::query)
    }

    async fn first<T: FromRow + Send + 'static>(&self, sql: &str) -> Result<Option<T>, Error> {
        self.conn.lock().await.query_first(sql.replace("{db}", &self.name)).await.map_err(Error::query)
    }

    /// The first of these global status variables that the server has.
    async fn status(&self, names: &[&str]) -> Result<Option<u64>, Error> {
        for name in names {
            if let Some((_, value)) =
                self.first::<(String, String)>(&format!("SHOW GLOBAL STATUS LIKE '{name}'")).await?
            {
                return Ok(value.parse().ok());
            }
        }
        Ok(None)
    }
}

pub(crate) fn options_for(url: &str, password: Option<&PasswordProvider>) -> MySqlOptions {
    let mut options = MySqlOptions::new(url);
    options.password = password.cloned();
    options
}

pub(crate) async fn connect(options: &MySqlOptions) -> Result<Conn, Error> {
    Ok(MySqlStore::new(options.clone())?.client().await?)
}

pub(crate) async fn begin(conn: &mut Conn) -> mysql_async::Result<Transaction<'_>> {
    let mut options = TxOpts::default();
    options.with_isolation_level(IsolationLevel::ReadCommitted);
    conn.start_transaction(options).await
}

pub(crate) fn payload_type(options: &MySqlOptions) -> &'static str {
    if options.payload == Payload::Binary { "LONGBLOB" } else { "JSON" }
}

/// The id, aggregate type, aggregate id, event type and payload.
pub(crate) fn values(message: &Message) -> Vec<Value> {
    vec![
        message.id().as_uuid().as_bytes().as_slice().into(),
        message.aggregate_type().into(),
        message.aggregate_id().into(),
        message.event_type().into(),
        message.payload_bytes().map_or(&[][..], AsRef::<[u8]>::as_ref).into(),
    ]
}

async fn server_pid(conn: &mut Conn) -> Option<u32> {
    let (host, directory, file): (String, String, String) =
        conn.query_first("SELECT @@hostname, @@datadir, IFNULL(@@pid_file, '')").await.ok()??;
    // A remote server can have the same path as a local one.
    if std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?.trim() != host {
        return None;
    }
    std::fs::read_to_string(Path::new(&directory).join(file)).ok()?.trim().parse().ok()
}

#[async_trait]
impl Backend for MySqlBackend {
    fn mysql_options(&self) -> Option<[&MySqlOptions; 2]> {
        Some([&self.options, &self.relay_options])
    }

    async fn version(&self) -> Result<String, Error> {
        let version: String = self.first("SELECT VERSION()").await?.unwrap_or_default();
        let product = if version.contains("MariaDB") { "MariaDB" } else { "MySQL" };
        Ok(format!("{product} {}", version.split('-').next().unwrap_or_default()))
    }

    async fn create_tables(&self) -> Result<(), Error> {
        MySqlStore::new(self.options.clone().additions(&[]))?.migrate().await?;
        self.execute(&format!(
            "CREATE TABLE {{db}}.bare (id BINARY(16) NOT NULL PRIMARY KEY, aggregate_type VARCHAR(128) NOT NULL, \
             aggregate_id VARCHAR(128) NOT NULL, event_type VARCHAR(128) NOT NULL, payload {} NOT NULL, \
             content_type VARCHAR(128) NULL, created_at TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)) \
             ENGINE=InnoDB",
            payload_type(&self.options)
        ))
        .await
    }

    fn store(&self) -> Result<Arc<dyn AdminStore>, Error> {
        Ok(Arc::new(MySqlStore::new(self.relay_options.clone())?))
    }

    async fn writer(&self, table: Table) -> Result<Box<dyn Writer>, Error> {
        let store = MySqlStore::new(self.options.clone())?;
        let mut conn = store.client().await?;
        let insert = "INSERT INTO bare (id, aggregate_type, aggregate_id, event_type, payload, content_type) \
                      VALUES (?, ?, ?, ?, ?, ?)";
        let bare =
            if table == Table::Bare { Some(conn.prep(insert).await.map_err(Error::query)?) } else { None };
        Ok(Box::new(MySqlWriter { conn, outbox: store.outbox(), bare }))
    }

    async fn clear(&self) -> Result<(), Error> {
        *self.cursor.lock().await = None;
        self.execute("TRUNCATE {db}.outbox").await?;
        self.execute("TRUNCATE {db}.bare").await
    }

    async fn truncate(&self, table: &str) -> Result<(), Error> {
        self.execute(&format!("TRUNCATE {{db}}.{table}")).await
    }

    async fn insert_history(&self, rows: &HistoryRows) -> Result<(), Error> {
        self.execute(&rows.fill(include_str!("history/mysql.sql"))).await
    }

    async fn analyze(&self, _checkpoint: bool) -> Result<(), Error> {
        self.execute("ANALYZE TABLE {db}.outbox").await
    }

    /// Advances through the primary key, so that the cost per row does not depend on the table's other indexes.
    async fn mark(&self, rows: u32, delete: bool) -> Result<u64, Error> {
        let mut cursor = self.cursor.lock().await;
        let (key, after) = if let Some(cursor) = cursor.take() {
            cursor
        } else {
            let sql = "SELECT column_name FROM information_schema.statistics \
                       WHERE table_schema = '{db}' AND table_name = 'outbox' AND index_name = 'PRIMARY' AND seq_in_index = 1";
            // The empty string is lower than every binary id, and converts to 0 for a sequence number.
            (self.first(sql).await?.unwrap_or_default(), Value::from(""))
        };
        let (table, mut conn) = (format!("{}.outbox", self.name), self.conn.lock().await);
        let page = format!("SELECT {key} AS k FROM {table} WHERE {key} > ? ORDER BY {key} LIMIT {rows}");
        let range =
            conn.exec_first(format!("SELECT MIN(k), MAX(k) FROM ({page}) AS next_rows"), (after,)).await;
        let (first, last) = range.map_err(Error::query)?.unwrap_or((Value::NULL, Value::NULL));
        let change = if delete {
            format!("DELETE FROM {table}")
        } else {
            format!("UPDATE {table} SET status = 1, processed_at = NOW(6)")
        };
        conn.exec_drop(format!("{change} WHERE {key} BETWEEN ? AND ?"), (first, &last))
            .await
            .map_err(Error::query)?;
        *cursor = Some((key, last));
        Ok(conn.affected_rows())
    }

    async fn count(&self) -> Result<Count, Error> {
        let sql = "SELECT COUNT(IF(status = 0, 1, NULL)), COUNT(IF(status = 1, 1, NULL)) FROM {db}.outbox";
        let (pending, processed) = self.first(sql).await?.unwrap_or_default();
        Ok(Count { pending, processed })
    }

    async fn counters(&self, _rows_written: u64) -> Result<Counters, Error> {
        let updated = self.status(&["Innodb_rows_updated", "Handler_update"]).await?;
        let deleted = self.status(&["Innodb_rows_deleted", "Handler_delete"]).await?;
        let statements = "SELECT CAST(SUM(count_star) AS UNSIGNED) \
                          FROM performance_schema.events_statements_summary_by_digest \
                          WHERE schema_name = '{db}' AND @@performance_schema = 1";
        Ok(Counters {
            cpu_micros: self.server_cpu(),
            log_bytes: self.status(&["Innodb_os_log_written"]).await?,
            statements: self.first::<Option<u64>>(statements).await?.flatten(),
            dead_rows: updated.zip(deleted).map(|(updated, deleted)| updated + deleted),
            ..Counters::default()
        })
    }

    fn server_cpu(&self) -> Option<u64> {
        ["mysqld", "mariadbd"].iter().find_map(|name| cpu_with_children(self.server?, name)).map(micros)
    }

    async fn activity(&self) -> Result<Counters, Error> {
        // It fails without a binary log, or without the privilege.
        let files = self.conn.lock().await.query::<Row, _>("SHOW BINARY LOGS").await.ok();
        let binlog_bytes =
            files.and_then(|files| files.iter().map(|file| file.get_opt::<u64, _>("File_size")?.ok()).sum());
        let log_bytes = self.status(&["Innodb_os_log_written"]).await?;
        let own: Option<(String, u64)> = self.first("SHOW SESSION STATUS LIKE 'Questions'").await?;
        let all = self.status(&["Questions"]).await?;
        let statements = all.zip(own).and_then(|(all, (_, own))| all.checked_sub(own));
        Ok(Counters { log_bytes, statements, binlog_bytes, ..Counters::default() })
    }

    async fn open_transaction(&self, batches: Batches<'_>) -> Result<OpenTransaction, Error> {
        let store = MySqlStore::new(self.options.clone())?;
        let (mut conn, mut options) = (store.client().await?, TxOpts::default());
        options.with_isolation_level(IsolationLevel::RepeatableRead).with_consistent_snapshot(true);
        let mut tx = conn.start_transaction(options).await.map_err(Error::query)?;
        for batch in batches {
            store.outbox().enqueue_all(&mut tx, &batch).await.map(drop)?;
        }
        // The transaction has to outlive this borrow of the connection.
        std::mem::forget(tx);
        Ok(Box::new(conn))
    }

    async fn remove(&self) -> Result<(), Error> {
        self.execute("DROP DATABASE IF EXISTS {db}").await
    }
}

struct MySqlWriter {
    conn: Conn,
    outbox: Outbox,
    bare: Option<Statement>,
}

#[async_trait]
impl Writer for MySqlWriter {
    async fn write(&mut self, messages: &[Message]) -> Result<(), Error> {
        let mut tx = begin(&mut self.conn).await.map_err(Error::query)?;
        match (&self.bare, messages) {
            (None, [message]) => self.outbox.enqueue(&mut tx, message).await.map(drop)?,
            (None, _) => self.outbox.enqueue_all(&mut tx, messages).await.map(drop)?,
            (Some(insert), _) => {
                for message in messages {
                    let mut values = values(message);
                    values.push(message.content_type_str().into());
                    tx.exec_drop(insert, values).await.map_err(Error::query)?;
                }
            }
        }
        tx.commit().await.map_err(Error::query)
    }
}
