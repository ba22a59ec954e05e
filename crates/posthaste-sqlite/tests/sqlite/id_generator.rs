//! An outbox with its own id generator.

use posthaste::{Admin, ErrorKind, IdGenerator, ManualClock, MemoryStore, Message, MessageId};
use posthaste_sqlite::{SqliteOptions, SqliteStore};

fn seeded() -> impl Fn() -> MessageId + Send + Sync {
    let ids = IdGenerator::new(ManualClock::default(), 42);
    move || ids.generate()
}

#[tokio::test]
async fn generated_ids_are_stored_and_explicit_ids_are_kept() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("outbox.db");
    let store = SqliteStore::open(&path, SqliteOptions::default().create(true)).unwrap();
    store.migrate().await.unwrap();
    let outbox = store.outbox().with_id_generator(seeded());
    let message = Message::new("e").text("body");
    let explicit = message.clone().with_id(message.id());
    assert_eq!(message, explicit);

    let mut connection = rusqlite::Connection::open(&path).unwrap();
    let tx = connection.transaction().unwrap();
    let mut receipts = vec![outbox.enqueue(&tx, &message).unwrap()];
    receipts.extend(outbox.enqueue_all(&tx, &[explicit.clone(), message.clone()]).unwrap());
    assert_eq!(outbox.enqueue(&tx, &explicit).unwrap_err().kind(), ErrorKind::DuplicateId);

    let next = seeded();
    let ids: Vec<_> = receipts.iter().map(posthaste::Receipt::id).collect();
    assert_eq!(ids, [next(), message.id(), next()]);
    for id in ids {
        let query = "SELECT CAST(payload AS TEXT) FROM outbox WHERE id = ?1";
        assert_eq!(tx.query_row(query, [id.to_string()], |row| row.get::<_, String>(0)).unwrap(), "body");
    }
}

#[tokio::test]
async fn a_generated_id_must_be_a_uuid_v7() {
    let (store, message) = (MemoryStore::new(1), Message::new("e"));
    let outbox =
        store.outbox("outbox").unwrap().with_id_generator(|| MessageId::from_stored(uuid::Uuid::nil()));
    let mut tx = store.begin();
    assert_eq!(outbox.enqueue(&mut tx, &message).await.unwrap_err().kind(), ErrorKind::InvalidMessage);
    outbox.with_id_generator(seeded()).enqueue(&mut tx, &message).await.unwrap();
    tx.commit();
    let stored: Vec<_> = store.messages().iter().map(|message| message.info.id).collect();
    assert_eq!(stored, [seeded()()]);
}
