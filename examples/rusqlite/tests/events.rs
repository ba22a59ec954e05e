//! A test of a request's events, as docs/testing.md describes it.

use posthaste::BoxError;
use posthaste::testing::enqueued;
use posthaste_example_rusqlite::{OrderCreated, place_order};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use rusqlite::Connection;

#[tokio::test]
async fn an_order_produces_one_event() -> Result<(), BoxError> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("shop.db");
    let store = SqliteStore::open(&path, SqliteOptions::default().create(true))?;
    posthaste::install(&store).await?;
    let outbox = store.outbox();
    let mut db = Connection::open(path)?;
    db.execute_batch("CREATE TABLE orders (id INTEGER PRIMARY KEY, total TEXT NOT NULL)")?;

    let tx = db.transaction()?;
    place_order(&tx, &outbox, "12.50")?;
    let messages = enqueued(&tx, &outbox)?;
    assert_eq!(messages.len(), 1);
    assert_eq!(messages[0].parse::<OrderCreated>()?.unwrap().total, "12.50");

    tx.rollback()?;
    assert!(enqueued(&db.transaction()?, &outbox)?.is_empty());
    Ok(())
}
