//! Tests of a request's events, as docs/testing.md describes them.

use std::sync::{Arc, mpsc};

use posthaste::{Admin, BoxError, Message, Outbox, Record, Relay, publish_fn};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use rusqlite::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The request under test. An invalid order fails after its event has been enqueued.
fn place_order(db: &mut Connection, outbox: &Outbox, cents: i64) -> Result<(), BoxError> {
    let tx = db.transaction()?;
    outbox.enqueue(&tx, &Message::new("order.created").json(&json!({ "cents": cents }))?)?;
    tx.execute("INSERT INTO orders (cents) VALUES (?1)", [cents])?;
    Ok(tx.commit()?)
}

async fn database() -> Result<(TempDir, SqliteStore, Connection), BoxError> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("shop.db");
    let store = SqliteStore::open(&path, SqliteOptions::default().create(true))?;
    store.migrate().await?;

    let db = Connection::open(path)?;
    db.execute_batch("CREATE TABLE orders (id INTEGER PRIMARY KEY, cents INTEGER CHECK (cents > 0))")?;
    Ok((directory, store, db))
}

/// Drains the outbox, and returns what a handler receives.
async fn events(store: SqliteStore) -> Result<Vec<Arc<Record>>, BoxError> {
    let (sender, received) = mpsc::channel();
    let handler = publish_fn(move |record| std::future::ready(sender.send(record)));
    Relay::builder(Arc::new(store)).publisher(handler).build()?.drain().await?;
    Ok(received.try_iter().collect())
}

#[tokio::test]
async fn a_request_produces_one_event() -> Result<(), BoxError> {
    let (_directory, store, mut db) = database().await?;
    place_order(&mut db, &store.outbox(), 1250)?;

    let events = events(store).await?;
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].event_type, "order.created");
    assert_eq!(events[0].json::<Value>()?, json!({ "cents": 1250 }));
    Ok(())
}

#[tokio::test]
async fn a_rollback_produces_none() -> Result<(), BoxError> {
    let (_directory, store, mut db) = database().await?;
    assert!(place_order(&mut db, &store.outbox(), -1).is_err());

    assert!(events(store).await?.is_empty());
    Ok(())
}
