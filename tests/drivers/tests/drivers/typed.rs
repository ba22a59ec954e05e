//! Typed events in a service's own transactions and pool.

use std::time::{Duration, UNIX_EPOCH};

use ::sqlx::{Executor, MySql, PgPool, Postgres, Sqlite};
use posthaste::testing::{self, EnqueuedMessage};
use posthaste::{BoxError, Delivery, ErrorKind, Handlers, Inbox, Key, Message, Outbox, Relay, TypedEvent};
use posthaste_postgres::{PostgresOptions, PostgresStore};

use crate::database::{Database, Kind};
use crate::raw_sql;
use crate::sqlx::connect;

const DUE: Duration = Duration::from_secs(1_900_000_000);

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Paid {
    id: i64,
}

impl TypedEvent for Paid {
    const TYPE: &str = "order.paid";
}

fn paid(id: i64) -> Message {
    Message::of(&Paid { id }).unwrap().aggregate("order", id)
}

/// Their ids descend, so that only the sequence gives their order.
fn messages() -> Vec<Message> {
    let mut messages: Vec<_> = (0..10).map(paid).collect();
    messages.extend([
        Message::new("empty").payload(""),
        Message::new("tombstone").available_at(UNIX_EPOCH + DUE),
        Message::new("grüße 🦀").bytes(vec![0, 0xff]),
        paid(7).header("Tenant", "é").idempotency_key("once"),
    ]);
    messages.reverse();
    messages
}

fn assert_read(messages: &[Message], read: &[EnqueuedMessage]) {
    assert_eq!(read.len(), messages.len());
    for (message, read) in messages.iter().zip(read) {
        assert_eq!((read.id, &*read.event_type), (message.id(), message.event_type()));
        assert_eq!(read.payload.as_ref(), message.payload_bytes());
        assert_eq!(read.content_type.as_deref(), message.content_type_str());
        assert_eq!(&read.headers, message.headers());
        assert_eq!(read.idempotency_key.as_deref(), message.idempotency_key_str());
    }
    assert_eq!([read[0].parse().unwrap(), read[1].parse().unwrap()], [Some(Paid { id: 7 }), None]);
    assert_eq!([&read[0].aggregate, &read[1].aggregate], [&Some(Key::new("order", "7")), &None]);
    assert_eq!([read[1].due_at, read[2].due_at], [None, Some(UNIX_EPOCH + DUE)]);
}

macro_rules! sqlx_test {
    ($name:ident, $kind:ident) => {
        #[tokio::test]
        async fn $name() {
            let database = Database::new(Kind::$kind).await;
            let pool = connect::<$kind>(&database.url).await;
            let messages = messages();

            let mut tx = pool.begin().await.unwrap();
            database.outbox.enqueue_all(&mut tx, &messages).await.unwrap();
            let read = testing::enqueued(&mut tx, &database.outbox).await;
            let missing = testing::enqueued(&mut tx, &Outbox::new("missing").unwrap()).await;
            tx.rollback().await.unwrap();

            assert_read(&messages, &read.unwrap());
            let error = missing.unwrap_err();
            match Kind::$kind {
                Kind::Sqlite => assert!(error.to_string().contains("no such table"), "{error}"),
                _ => assert_eq!(error.kind(), ErrorKind::NotMigrated),
            }
        }
    };
}

sqlx_test!(sqlx_reads_its_transaction_on_postgres, Postgres);
sqlx_test!(sqlx_reads_its_transaction_on_mysql, MySql);
sqlx_test!(sqlx_reads_its_transaction_on_sqlite, Sqlite);

#[tokio::test]
async fn a_mysql_outbox_without_a_sequence_is_read_too() {
    let database = Database::new(Kind::MySql).await;
    let pool = connect::<MySql>(&database.url).await;
    pool.execute(raw_sql("ALTER TABLE outbox RENAME COLUMN seq TO other")).await.unwrap();

    let mut tx = pool.begin().await.unwrap();
    database.outbox.enqueue_all(&mut tx, &[paid(1), paid(2)]).await.unwrap();
    let read = testing::enqueued(&mut tx, &database.outbox).await;
    tx.rollback().await.unwrap();
    assert_eq!(read.unwrap()[1].parse().unwrap(), Some(Paid { id: 2 }));
}

#[tokio::test]
async fn rusqlite_reads_its_transaction() {
    let database = Database::new(Kind::Sqlite).await;
    let mut connection = rusqlite::Connection::open(&database.url).unwrap();
    let messages = messages();

    let tx = connection.transaction().unwrap();
    database.outbox.enqueue_all(&tx, &messages).unwrap();
    assert_read(&messages, &testing::enqueued(&tx, &database.outbox).unwrap());
}

#[derive(Clone)]
struct Service {
    pool: PgPool,
    inbox: Inbox,
    orders: String,
}

async fn invoice(event: Delivery<Paid>, service: Service) -> Result<(), BoxError> {
    let mut tx = service.pool.begin().await?;
    if service.inbox.first_delivery(&mut tx, "invoicing", &event).await? {
        tx.execute(raw_sql(&format!("INSERT INTO {} VALUES ({})", service.orders, event.id))).await?;
    }
    Ok(tx.commit().await?)
}

#[tokio::test]
async fn a_handler_uses_the_service_s_pool_and_inbox() {
    let database = Database::new(Kind::Postgres).await;
    let pool = PgPool::connect(&database.url).await.unwrap();
    let messages: Vec<_> = (0..20).map(paid).collect();
    let mut tx = pool.begin().await.unwrap();
    database.outbox.enqueue_all(&mut tx, &messages).await.unwrap();
    tx.commit().await.unwrap();

    // The relay delivers this one again.
    let service = Service { pool, inbox: database.inbox.clone(), orders: database.orders() };
    invoice(testing::delivery(&messages[0]).unwrap(), service.clone()).await.unwrap();

    let options = PostgresOptions::new(&database.url).table(format!("{}.outbox", database.name));
    let relay = Relay::recommended(PostgresStore::new(options).unwrap())
        .publisher(Handlers::new(service).on(invoice));
    assert_eq!(relay.build().unwrap().drain().await.unwrap().published, 20);
    assert_eq!(database.committed().await.1, 20);
}
