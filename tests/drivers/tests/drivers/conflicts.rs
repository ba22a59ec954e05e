//! How each driver reports a transaction conflict, as listed in docs/guide.md.

use ::diesel::connection::SimpleConnection;
use ::diesel::result::{DatabaseErrorKind, Error as DieselError};
use ::diesel::{Connection, MysqlConnection, PgConnection, SqliteConnection};
use ::mysql_async::prelude::Queryable;
use ::sea_orm::{ConnectionTrait, DbErr, RuntimeErr};
use ::tokio_postgres::error::SqlState;

use crate::database::{Database, Kind, postgres_client};

/// A statement that fails with this SQLSTATE.
fn postgres(state: &str) -> String {
    format!("DO 'BEGIN RAISE EXCEPTION ''lost'' USING ERRCODE = ''{state}''; END'")
}

const MYSQL: &str = "SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213, MESSAGE_TEXT = 'lost'";

#[tokio::test]
async fn tokio_postgres_reports_an_sql_state() {
    let client = postgres_client(&Database::new(Kind::Postgres).await.url).await;
    for (state, expected) in
        [("40001", SqlState::T_R_SERIALIZATION_FAILURE), ("40P01", SqlState::T_R_DEADLOCK_DETECTED)]
    {
        let error = client.batch_execute(&postgres(state)).await.unwrap_err();
        assert_eq!(error.code(), Some(&expected));
    }
}

#[tokio::test]
async fn sea_orm_wraps_the_sqlx_error() {
    for (kind, sql, expected) in [
        (Kind::Postgres, &*postgres("40001"), "40001"),
        (Kind::Postgres, &*postgres("40P01"), "40P01"),
        (Kind::MySql, MYSQL, "40001"),
    ] {
        let database = ::sea_orm::Database::connect(&Database::new(kind).await.url).await.unwrap();
        let error = database.execute_unprepared(sql).await.unwrap_err();
        let DbErr::Exec(RuntimeErr::SqlxError(error)) = error else { panic!("{error:?}") };
        assert_eq!(error.as_database_error().unwrap().code().as_deref(), Some(expected));
    }
}

#[tokio::test]
async fn mysql_async_reports_an_error_number() {
    let mut connection = Database::new(Kind::MySql).await.mysql_connection().await;
    let error = connection.query_drop(MYSQL).await.unwrap_err();
    assert!(matches!(&error, ::mysql_async::Error::Server(error) if error.code == 1213), "{error:?}");
}

#[tokio::test]
async fn diesel_reports_a_kind_or_an_sql_state() {
    let mut connection = PgConnection::establish(&Database::new(Kind::Postgres).await.url).unwrap();
    let error = connection.batch_execute(&postgres("40001")).unwrap_err();
    assert!(
        matches!(error, DieselError::DatabaseError(DatabaseErrorKind::SerializationFailure, _)),
        "{error:?}"
    );
    assert_eq!(state(&connection.batch_execute(&postgres("40P01")).unwrap_err()), "40P01");
    let mut connection = MysqlConnection::establish(&Database::new(Kind::MySql).await.url).unwrap();
    assert_eq!(state(&connection.batch_execute(MYSQL).unwrap_err()), "40001");
}

fn state(error: &DieselError) -> String {
    let DieselError::DatabaseError(_, information) = error else { panic!("{error:?}") };
    information.sqlstate().unwrap().to_string()
}

/// A transaction that has read cannot write after another one has written.
#[tokio::test]
async fn on_sqlite_rusqlite_reports_a_code_and_diesel_a_message() {
    let database = Database::new(Kind::Sqlite).await;
    let other = ::rusqlite::Connection::open(&database.url).unwrap();
    let (begin, write) = ("BEGIN; SELECT * FROM orders", "INSERT INTO orders VALUES (NULL)");

    let connection = ::rusqlite::Connection::open(&database.url).unwrap();
    connection.execute_batch(begin).unwrap();
    other.execute(write, []).unwrap();
    let error = connection.execute(write, []).unwrap_err();
    assert_eq!(error.sqlite_error().unwrap().extended_code, 517);

    let mut connection = SqliteConnection::establish(&database.url).unwrap();
    connection.batch_execute(begin).unwrap();
    other.execute(write, []).unwrap();
    let error = connection.batch_execute(write).unwrap_err();
    assert_eq!(error.to_string(), "database is locked");
}
