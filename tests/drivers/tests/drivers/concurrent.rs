//! Concurrent transactions on another connection.

use std::time::Duration;

use mysql_async::TxOpts;
use mysql_async::prelude::Queryable;
use posthaste::{Inbox, Message, Outbox};
use tokio::sync::oneshot;

use crate::database::{Database, Kind, postgres_client};

#[derive(Debug, Clone)]
pub enum Concurrent {
    /// Enqueues and commits.
    Commit(Message),
    /// Enqueues, waits for order 1, which the transaction under test has locked, and commits. In a deadlock, the server
    /// aborts the transaction under test.
    Deadlock(Message),
    /// Records a message in the inbox, waits until that blocks the transaction under test, and commits or rolls back.
    Claim(&'static str, bool),
}

impl Database {
    pub async fn concurrent(&self, what: &Concurrent) {
        match what {
            Concurrent::Commit(message) => self.commit_concurrently(message).await,
            Concurrent::Deadlock(message) => self.deadlock(message.clone()).await,
            Concurrent::Claim(id, commit) => self.claim(id, *commit).await,
        }
    }

    /// Waits until the concurrent transaction has ended.
    pub async fn join_concurrent(&self) {
        let running = self.concurrent.lock().unwrap().take();
        running.expect("a concurrent transaction was started").await.unwrap();
    }

    async fn deadlock(&self, message: Message) {
        let (ready, enqueued) = oneshot::channel();
        let (outbox, orders) = (self.outbox.clone(), self.orders());
        let running = match self.kind {
            Kind::Postgres => {
                let client = postgres_client(&self.url).await;
                tokio::spawn(deadlock_postgres(client, outbox, orders, message, ready))
            }
            Kind::MySql => {
                let connection = self.mysql_connection().await;
                tokio::spawn(deadlock_mysql(connection, outbox, orders, message, ready))
            }
            Kind::Sqlite => unreachable!("SQLite has one writer"),
        };
        *self.concurrent.lock().unwrap() = Some(running);
        enqueued.await.unwrap();
        match self.kind {
            Kind::MySql => until_mysql_waits(&mut self.mysql_connection().await, &self.name).await,
            _ => until_postgres_waits(&postgres_client(&self.url).await, &self.name).await,
        }
    }

    async fn claim(&self, id: &'static str, commit: bool) {
        let (ready, claimed) = oneshot::channel();
        let (inbox, name) = (self.inbox.clone(), self.name.clone());
        let running = match self.kind {
            Kind::Postgres => {
                let (client, watch) = (postgres_client(&self.url).await, postgres_client(&self.url).await);
                tokio::spawn(claim_postgres(client, watch, inbox, name, (id, commit), ready))
            }
            Kind::MySql => {
                let (connection, watch) = (self.mysql_connection().await, self.mysql_connection().await);
                tokio::spawn(claim_mysql(connection, watch, inbox, name, (id, commit), ready))
            }
            Kind::Sqlite => unreachable!("SQLite has one writer"),
        };
        *self.concurrent.lock().unwrap() = Some(running);
        claimed.await.unwrap();
    }
}

/// Waits until a statement that names a schema waits for a lock.
async fn until_postgres_waits(watch: &tokio_postgres::Client, schema: &str) {
    let waits = format!(
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%{schema}%'"
    );
    while watch.query_one(&waits, &[]).await.unwrap().get::<_, i64>(0) == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until a transaction waits for a row lock in a database. Reads the engine's status, because `innodb_trx` is a
/// cache that is not refreshed while it is polled frequently.
async fn until_mysql_waits(watch: &mut mysql_async::Conn, database: &str) {
    let of_database = format!("of table `{database}`.");
    loop {
        // The status quotes statements as their clients sent them, so it may not be valid UTF-8.
        let status = watch.query_first("SHOW ENGINE INNODB STATUS").await.unwrap();
        let (_, _, status): (Vec<u8>, Vec<u8>, Vec<u8>) = status.expect("the status has one row");
        let status = String::from_utf8_lossy(&status);
        let waits =
            |transaction: &str| transaction.contains("\nLOCK WAIT ") && transaction.contains(&of_database);
        if status.split("---TRANSACTION ").skip(1).any(waits) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn deadlock_postgres(
    mut client: tokio_postgres::Client,
    outbox: Outbox,
    orders: String,
    message: Message,
    ready: oneshot::Sender<()>,
) {
    let tx = client.transaction().await.unwrap();
    tx.batch_execute("SET LOCAL deadlock_timeout = '1h'").await.unwrap();
    outbox.enqueue(&tx, &message).await.unwrap();
    ready.send(()).unwrap();
    tx.batch_execute(&format!("INSERT INTO {orders} VALUES (1)")).await.unwrap();
    tx.commit().await.unwrap();
}

async fn deadlock_mysql(
    mut connection: mysql_async::Conn,
    outbox: Outbox,
    orders: String,
    message: Message,
    ready: oneshot::Sender<()>,
) {
    let mut tx = connection.start_transaction(TxOpts::default()).await.unwrap();
    // The server aborts the transaction that wrote less.
    for order in 2..20 {
        tx.query_drop(format!("INSERT INTO {orders} VALUES ({order})")).await.unwrap();
    }
    outbox.enqueue(&mut tx, &message).await.unwrap();
    ready.send(()).unwrap();
    tx.query_drop(format!("INSERT INTO {orders} VALUES (1)")).await.unwrap();
    tx.commit().await.unwrap();
}

async fn claim_postgres(
    mut client: tokio_postgres::Client,
    watch: tokio_postgres::Client,
    inbox: Inbox,
    schema: String,
    (id, commit): (&str, bool),
    ready: oneshot::Sender<()>,
) {
    let tx = client.transaction().await.unwrap();
    assert!(inbox.first_time(&tx, "consumer", id).await.unwrap());
    ready.send(()).unwrap();
    until_postgres_waits(&watch, &schema).await;
    if commit { tx.commit().await.unwrap() } else { tx.rollback().await.unwrap() }
}

async fn claim_mysql(
    mut connection: mysql_async::Conn,
    mut watch: mysql_async::Conn,
    inbox: Inbox,
    database: String,
    (id, commit): (&str, bool),
    ready: oneshot::Sender<()>,
) {
    let mut tx = connection.start_transaction(TxOpts::default()).await.unwrap();
    assert!(inbox.first_time(&mut tx, "consumer", id).await.unwrap());
    ready.send(()).unwrap();
    until_mysql_waits(&mut watch, &database).await;
    if commit { tx.commit().await.unwrap() } else { tx.rollback().await.unwrap() }
}
