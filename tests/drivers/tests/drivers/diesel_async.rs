//! diesel-async.

use ::diesel::QueryResult;
use ::diesel::result::Error as DieselError;
use ::diesel_async::{AsyncConnection, AsyncMysqlConnection, AsyncPgConnection, SimpleAsyncConnection};
use futures_util::future::BoxFuture;
use posthaste::diesel_async_0_10::InTransaction;
use posthaste::{ErrorKind, Message};

use crate::database::Database;
use crate::scenarios::{Driver, End, Op, OpResult, async_tests, poll_times, run_op};

struct Pg;
struct Mysql;

async_tests!(postgres, Pg, Kind::Postgres, a_conflict_is_detected_by_its_code);
async_tests!(mysql, Mysql, Kind::MySql);

macro_rules! driver {
    ($driver:ident, $connection:ty, $apply:ident) => {
        impl Driver for $driver {
            async fn run(&self, database: &Database, ops: &[Op], end: End) -> Vec<OpResult> {
                let mut connection = <$connection>::establish(&database.url).await.unwrap();
                let mut results = Vec::new();
                let ended: QueryResult<()> = connection
                    .transaction(async |connection| {
                        results = $apply(database, connection, ops).await;
                        if end == End::Commit { Ok(()) } else { Err(DieselError::RollbackTransaction) }
                    })
                    .await;
                assert!(end != End::Commit || ended.is_ok(), "{ended:?}");
                results
            }
        }

        fn $apply<'a>(
            database: &'a Database,
            connection: &'a mut $connection,
            ops: &'a [Op],
        ) -> BoxFuture<'a, Vec<OpResult>> {
            Box::pin(async move {
                let mut results = Vec::new();
                for op in ops {
                    results.push(match op {
                        Op::Order(id) => {
                            let sql = format!("INSERT INTO {} (id) VALUES ({id})", database.orders());
                            connection.batch_execute(&sql).await.map(|()| 0).map_err(|_| ErrorKind::Database)
                        }
                        Op::Sql(sql) => {
                            connection.batch_execute(sql).await.map(|()| 0).map_err(|_| ErrorKind::Database)
                        }
                        Op::Concurrent(what) => {
                            database.concurrent(what).await;
                            Ok(0)
                        }
                        Op::Nested(ops, commit) => {
                            let _: QueryResult<()> = connection
                                .transaction(async |connection| {
                                    $apply(database, connection, ops).await;
                                    if *commit { Ok(()) } else { Err(DieselError::RollbackTransaction) }
                                })
                                .await;
                            Ok(0)
                        }
                        Op::Cancel(op, polls) => {
                            let cancelled =
                                async { run_op!(database, &**op, InTransaction(connection), await) };
                            Ok(usize::from(poll_times(cancelled, *polls).await))
                        }
                        op => run_op!(database, op, InTransaction(connection), await),
                    });
                }
                results
            })
        }
    };
}

driver!(Pg, AsyncPgConnection, apply_pg);
driver!(Mysql, AsyncMysqlConnection, apply_mysql);

#[tokio::test]
async fn a_connection_outside_a_transaction_is_refused() {
    let database = Database::new(crate::database::Kind::Postgres).await;
    let mut connection = AsyncPgConnection::establish(&database.url).await.unwrap();
    let error =
        database.outbox.enqueue(InTransaction(&mut connection), &Message::new("a")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(database.committed().await.0.is_empty());
}
