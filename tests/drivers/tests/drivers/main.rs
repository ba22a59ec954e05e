//! Runs the scenarios of `scenarios.rs` with every driver, on real servers. Each driver's file defines how it begins,
//! nests and ends a transaction.

mod concurrent;
mod conflicts;
mod database;
mod prose;
mod scenarios;
mod typed;

mod deadpool;
mod diesel_async;
mod diesel_sync;
mod mysql_async;
mod rusqlite;
mod sea_orm;
mod sqlx;
mod sqlx_begin;
mod tokio_postgres;

// The version-specific parts of `sqlx.rs`, which `tests/old-drivers/` also compiles with sqlx 0.8.
use posthaste::sqlx_0_9 as sqlx_adapter;

fn raw_sql(sql: &str) -> ::sqlx::RawSql {
    ::sqlx::raw_sql(::sqlx::AssertSqlSafe(sql.to_owned()))
}
