//! sea-orm.

use ::sea_orm::{ConnectOptions, ConnectionTrait, DatabaseConnection, DatabaseTransaction, TransactionTrait};
use posthaste::ErrorKind;
use tokio::sync::OnceCell;

use crate::database::{Database, Kind as DatabaseKind};
use crate::scenarios::{Driver, End, Op, OpResult, async_tests, breaks_the_connection, poll_times, run_op};

#[derive(Default)]
struct SeaOrm(OnceCell<DatabaseConnection>);

async_tests!(postgres, SeaOrm::default(), Kind::Postgres, a_conflict_is_detected_by_its_code);
async_tests!(mysql, SeaOrm::default(), Kind::MySql);
async_tests!(sqlite, SeaOrm::default(), Kind::Sqlite);

impl Driver for SeaOrm {
    async fn run(&self, database: &Database, ops: &[Op], end: End) -> Vec<OpResult> {
        let connect = async || {
            let scheme = if database.kind == DatabaseKind::Sqlite { "sqlite://" } else { "" };
            let mut options = ConnectOptions::new(format!("{scheme}{}", database.url));
            options.max_connections(1);
            ::sea_orm::Database::connect(options).await.unwrap()
        };
        let own;
        let pool = if breaks_the_connection(database, ops) {
            own = connect().await;
            &own
        } else {
            self.0.get_or_init(connect).await
        };
        let tx = pool.begin().await.unwrap();
        let results = Box::pin(apply(database, &tx, ops)).await;
        match end {
            End::Commit => tx.commit().await.unwrap(),
            End::Rollback => tx.rollback().await.unwrap(),
            End::Drop => drop(tx),
        }
        results
    }
}

async fn apply(database: &Database, tx: &DatabaseTransaction, ops: &[Op]) -> Vec<OpResult> {
    let mut results = Vec::new();
    for op in ops {
        results.push(match op {
            Op::Order(id) => {
                let sql = format!("INSERT INTO {} (id) VALUES ({id})", database.orders());
                tx.execute_unprepared(&sql).await.map(|_| 0).map_err(|_| ErrorKind::Database)
            }
            Op::Sql(sql) => tx.execute_unprepared(sql).await.map(|_| 0).map_err(|_| ErrorKind::Database),
            Op::Concurrent(what) => {
                database.concurrent(what).await;
                Ok(0)
            }
            Op::Nested(ops, commit) => {
                let inner = tx.begin().await.unwrap();
                Box::pin(apply(database, &inner, ops)).await;
                if *commit {
                    inner.commit().await.unwrap()
                } else {
                    inner.rollback().await.unwrap()
                }
                Ok(0)
            }
            Op::Cancel(op, polls) => {
                let cancelled = async { run_op!(database, &**op, tx, await) };
                Ok(usize::from(poll_times(cancelled, *polls).await))
            }
            op => run_op!(database, op, tx, await),
        });
    }
    results
}
