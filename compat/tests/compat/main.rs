//! The scenarios of `examples/drivers`, with older driver versions.

#[path = "../../../examples/drivers/tests/drivers/concurrent.rs"]
mod concurrent;
#[path = "../../../examples/drivers/tests/drivers/database.rs"]
mod database;
#[path = "../../../examples/drivers/tests/drivers/scenarios.rs"]
mod scenarios;

#[path = "../../../examples/drivers/tests/drivers/rusqlite.rs"]
mod rusqlite;
#[path = "../../../examples/drivers/tests/drivers/sea_orm.rs"]
mod sea_orm;
#[path = "../../../examples/drivers/tests/drivers/sqlx.rs"]
mod sqlx;
mod together;

// The version-specific parts of `sqlx.rs`.
use ::sqlx::raw_sql;
use posthaste::sqlx_0_8 as sqlx_adapter;
