//! Cancellation of sqlx's `begin()`.

use ::sqlx::Postgres;
use posthaste::Message;

use crate::database::{Database, Kind};
use crate::scenarios::poll_times;
use crate::sqlx::connect;

/// sqlx up to 0.9.0 can return a connection to the pool inside an open transaction when `begin()` is cancelled. The
/// next transaction on that connection must still commit and roll back correctly.
#[tokio::test]
async fn a_cancelled_begin_does_not_affect_the_next_transaction() {
    let database = Database::new(Kind::Postgres).await;
    let pool = connect::<Postgres>(&database.url).await;
    let mut polls = 0;
    loop {
        let finished = poll_times(pool.begin(), polls).await;
        let mut tx = pool.begin().await.unwrap();
        database.outbox.enqueue(&mut tx, &Message::new("lost")).await.unwrap();
        tx.rollback().await.unwrap();
        let mut tx = pool.begin().await.unwrap();
        database.outbox.enqueue(&mut tx, &Message::new("kept")).await.unwrap();
        tx.commit().await.unwrap();
        polls += 1;
        assert_eq!(database.committed().await.0, vec!["kept"; polls]);
        if finished {
            break;
        }
    }
}
