//! Runs the scenarios of `scenarios.rs` with every driver, on real servers. Each driver's file defines how it begins,
//! nests and ends a transaction.

mod conflicts;
mod database;
mod elsewhere;
mod scenarios;

mod deadpool;
mod diesel_async;
mod diesel_sync;
mod mysql_async;
mod rusqlite;
mod sea_orm;
mod sqlx;
mod tokio_postgres;
