//! The scenarios of `tests/drivers`, with older driver versions.

#[path = "../../../drivers/tests/drivers/concurrent.rs"]
mod concurrent;
#[path = "../../../drivers/tests/drivers/database.rs"]
mod database;
#[path = "../../../drivers/tests/drivers/scenarios.rs"]
mod scenarios;

#[path = "../../../drivers/tests/drivers/rusqlite.rs"]
mod rusqlite;
#[path = "../../../drivers/tests/drivers/sea_orm.rs"]
mod sea_orm;
#[path = "../../../drivers/tests/drivers/sqlx.rs"]
mod sqlx;
mod together;

// The version-specific parts of `sqlx.rs`.
use ::sqlx::raw_sql;
use posthaste::sqlx_0_8 as sqlx_adapter;
