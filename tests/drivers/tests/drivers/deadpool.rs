//! deadpool-postgres. All transactions of a test share one pool, so that leaked state affects the next one.

use deadpool_postgres::{Config, Pool, Runtime, Transaction};
use posthaste::tokio_postgres_0_7::InTransaction;
use tokio::sync::OnceCell;

use crate::database::Database;
use crate::scenarios::{Driver, End, Op, OpResult, async_tests, poll_times, run_op};

#[derive(Default)]
struct Deadpool(OnceCell<Pool>);

async_tests!(deadpool, Deadpool::default(), Kind::Postgres, a_conflict_is_detected_by_its_code);

impl Driver for Deadpool {
    async fn run(&self, database: &Database, ops: &[Op], end: End) -> Vec<OpResult> {
        let connect = async || {
            let config = Config { url: Some(database.url.clone()), ..Config::default() };
            config.create_pool(Some(Runtime::Tokio1), tokio_postgres::NoTls).unwrap()
        };
        let mut client = self.0.get_or_init(connect).await.get().await.unwrap();
        let mut tx = client.transaction().await.unwrap();
        let results = Box::pin(apply(database, &mut tx, ops)).await;
        match end {
            End::Commit => tx.commit().await.unwrap(),
            End::Rollback => tx.rollback().await.unwrap(),
            End::Drop => drop(tx),
        }
        results
    }
}

async fn apply(database: &Database, tx: &mut Transaction<'_>, ops: &[Op]) -> Vec<OpResult> {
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
                Box::pin(apply(database, &mut inner, ops)).await;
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
            Op::EnqueueAll(_) => run_op!(database, op, &mut *tx, await),
            op => run_op!(database, op, &*tx, await),
        });
    }
    results
}

#[tokio::test]
async fn a_pooled_client_in_a_plain_transaction_can_be_used() {
    let database = Database::new(crate::database::Kind::Postgres).await;
    let config = Config { url: Some(database.url.clone()), ..Config::default() };
    let pool = config.create_pool(Some(Runtime::Tokio1), tokio_postgres::NoTls).unwrap();
    let mut client = pool.get().await.unwrap();
    client.batch_execute("BEGIN").await.unwrap();
    let message = posthaste::Message::new("a");
    database.outbox.enqueue(InTransaction(&mut **client), &message).await.unwrap();
    client.batch_execute("COMMIT").await.unwrap();
    assert_eq!(database.committed().await.0, ["a"]);
}
