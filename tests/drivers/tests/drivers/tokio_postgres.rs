//! tokio-postgres.

use ::tokio_postgres::Transaction;
use posthaste::tokio_postgres_0_7::{InTransaction, Prepared};

use crate::database::{Database, postgres_client};
use crate::scenarios::{Driver, End, Op, OpResult, async_tests, poll_times, run_op, tests};

#[derive(Clone, Copy)]
enum Mode {
    Shared,
    Exclusive,
    Prepared,
}

struct TokioPostgres(Mode);

async_tests!(shared, TokioPostgres(Mode::Shared), Kind::Postgres, a_batch_of_100_000_keeps_its_order);
tests!(exclusive, TokioPostgres(Mode::Exclusive), Kind::Postgres, a_conflict_is_detected_by_its_code);
tests!(prepared, TokioPostgres(Mode::Prepared), Kind::Postgres);

impl Driver for TokioPostgres {
    async fn run(&self, database: &Database, ops: &[Op], end: End) -> Vec<OpResult> {
        let mut client = postgres_client(&database.url).await;
        let prepared = Prepared::new(&client, &database.outbox).await.unwrap();
        let mut tx = client.transaction().await.unwrap();
        let results = Box::pin(self.apply(database, &prepared, &mut tx, ops)).await;
        match end {
            End::Commit => tx.commit().await.unwrap(),
            End::Rollback => tx.rollback().await.unwrap(),
            End::Drop => drop(tx),
        }
        results
    }
}

impl TokioPostgres {
    async fn apply(
        &self,
        database: &Database,
        prepared: &Prepared,
        tx: &mut Transaction<'_>,
        ops: &[Op],
    ) -> Vec<OpResult> {
        let mut results = Vec::new();
        for op in ops {
            results.push(match op {
                Op::Order(id) => {
                    let sql = format!("INSERT INTO {} (id) VALUES ({id})", database.orders());
                    tx.execute(&sql, &[]).await.map(|_| 0).map_err(|_| posthaste::ErrorKind::Database)
                }
                Op::Sql(sql) => {
                    tx.batch_execute(sql).await.map(|()| 0).map_err(|_| posthaste::ErrorKind::Database)
                }
                Op::Concurrent(what) => {
                    database.concurrent(what).await;
                    Ok(0)
                }
                Op::Nested(ops, commit) => {
                    let mut inner = tx.transaction().await.unwrap();
                    Box::pin(self.apply(database, prepared, &mut inner, ops)).await;
                    if *commit {
                        inner.commit().await.unwrap()
                    } else {
                        inner.rollback().await.unwrap()
                    }
                    Ok(0)
                }
                Op::Cancel(op, polls) => {
                    let cancelled = async { run_op!(database, &**op, &*tx, await) };
                    Ok(usize::from(poll_times(cancelled, *polls).await))
                }
                op => match self.0 {
                    Mode::Shared => run_op!(database, op, &*tx, await),
                    Mode::Exclusive => run_op!(database, op, &mut *tx, await),
                    Mode::Prepared => run_op!(database, op, prepared.on(tx), await),
                },
            });
        }
        results
    }
}

#[tokio::test]
async fn a_connection_in_a_plain_transaction_can_be_used() {
    let database = Database::new(crate::database::Kind::Postgres).await;
    let mut client = postgres_client(&database.url).await;
    let message = posthaste::Message::new("a");
    for (end, expected) in [("ROLLBACK", 0), ("COMMIT", 1)] {
        client.batch_execute("BEGIN").await.unwrap();
        database.outbox.enqueue(InTransaction(&mut client), &message).await.unwrap();
        client.batch_execute(end).await.unwrap();
        assert_eq!(database.committed().await.0.len(), expected);
    }
}

/// With a `&mut Transaction`, both `&mut tx` and `&mut *tx` work.
#[tokio::test]
async fn a_borrowed_transaction_can_be_borrowed_again() {
    let database = Database::new(crate::database::Kind::Postgres).await;
    let mut client = postgres_client(&database.url).await;
    let mut owned = client.transaction().await.unwrap();
    let mut tx = &mut owned;
    let message = |event_type| posthaste::Message::new(event_type).aggregate("order", 1);
    database.outbox.enqueue(&mut tx, &message("a")).await.unwrap();
    database.outbox.enqueue(&mut *tx, &message("b")).await.unwrap();
    owned.commit().await.unwrap();
    assert_eq!(database.committed().await.0, ["a", "b"]);
}
