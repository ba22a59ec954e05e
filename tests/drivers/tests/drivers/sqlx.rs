//! sqlx. All transactions of a test share a pool of one connection, so that leaked state affects the next one.

use ::sqlx::pool::PoolOptions;
use ::sqlx::{Connection, Database as Sql, Executor, MySql, Pool, Postgres, Sqlite, Transaction};
use posthaste::{ErrorKind, Message};
use tokio::sync::OnceCell;

use crate::database::Database;
use crate::raw_sql;
use crate::scenarios::{Driver, End, Op, OpResult, async_tests, breaks_the_connection, poll_times, run_op};
use crate::sqlx_adapter::{Backend, InTransaction};

struct Sqlx<DB: Sql>(OnceCell<Pool<DB>>);

impl<DB: Sql> Default for Sqlx<DB> {
    fn default() -> Self {
        Self(OnceCell::new())
    }
}

async_tests!(
    postgres,
    Sqlx::<Postgres>::default(),
    Kind::Postgres,
    a_batch_of_100_000_keeps_its_order,
    a_conflict_is_detected_by_its_code
);
async_tests!(mysql, Sqlx::<MySql>::default(), Kind::MySql);
async_tests!(sqlite, Sqlx::<Sqlite>::default(), Kind::Sqlite);

impl<DB> Driver for Sqlx<DB>
where
    DB: Backend,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    async fn run(&self, database: &Database, ops: &[Op], end: End) -> Vec<OpResult> {
        let own;
        let pool = if breaks_the_connection(database, ops) {
            own = connect(&database.url).await;
            &own
        } else {
            self.0.get_or_init(|| connect(&database.url)).await
        };
        let mut tx = pool.begin().await.unwrap();
        let results = Box::pin(apply(database, &mut tx, ops)).await;
        match end {
            End::Commit => tx.commit().await.unwrap(),
            End::Rollback => tx.rollback().await.unwrap(),
            End::Drop => drop(tx),
        }
        results
    }
}

pub async fn connect<DB: Sql>(url: &str) -> Pool<DB> {
    PoolOptions::new().max_connections(1).connect(url).await.unwrap()
}

async fn apply<DB>(database: &Database, tx: &mut Transaction<'_, DB>, ops: &[Op]) -> Vec<OpResult>
where
    DB: Backend,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let mut results = Vec::new();
    for op in ops {
        results.push(match op {
            Op::Order(id) => {
                let sql = format!("INSERT INTO {} (id) VALUES ({id})", database.orders());
                tx.execute(raw_sql(&sql)).await.map(|_| 0).map_err(|_| ErrorKind::Database)
            }
            Op::Sql(sql) => tx.fetch_all(raw_sql(sql)).await.map(|_| 0).map_err(|_| ErrorKind::Database),
            Op::Concurrent(what) => {
                database.concurrent(what).await;
                Ok(0)
            }
            Op::Nested(ops, commit) => {
                let mut inner = tx.begin().await.unwrap();
                Box::pin(apply(database, &mut inner, ops)).await;
                if *commit {
                    inner.commit().await.unwrap()
                } else {
                    inner.rollback().await.unwrap()
                }
                Ok(0)
            }
            Op::Cancel(op, polls) => {
                let cancelled = async { run_op!(database, &**op, &mut *tx, await) };
                Ok(usize::from(poll_times(cancelled, *polls).await))
            }
            Op::EnqueueAll(_) => run_op!(database, op, InTransaction(&mut **tx), await),
            op => run_op!(database, op, &mut *tx, await),
        });
    }
    results
}

#[tokio::test]
async fn a_connection_outside_a_transaction_is_refused() {
    let database = Database::new(crate::database::Kind::Postgres).await;
    let mut connection = ::sqlx::PgConnection::connect(&database.url).await.unwrap();
    let message = Message::new("a");
    let error = database.outbox.enqueue(InTransaction(&mut connection), &message).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    let mut tx = Connection::begin(&mut connection).await.unwrap();
    database.outbox.enqueue(InTransaction(&mut *tx), &message).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(database.committed().await.0, ["a"]);
}
