//! The throughput of the database without an outbox.

use std::cell::Cell;

use super::enqueue;
use crate::backend::Table;
use crate::trial::Trial;
use crate::{Error, Gauge};

const ROWS_PER_STATEMENT: u32 = 1_000;

/// Inserts the messages into a plain table.
pub(super) async fn insert(trial: &Trial<'_>) -> Result<(String, f64), Error> {
    Ok(("bare INSERT".to_owned(), enqueue::run(trial, Table::Bare).await?.per_second))
}

/// Marks or deletes the rows of a full outbox without reading, ordering or fencing them.
pub(super) async fn update(trial: &Trial<'_>) -> Result<(String, f64), Error> {
    let load = trial.load();
    trial.fill(load.messages()).await?;
    let (marked, gauge) = (Cell::new(0), Gauge::start());
    let work = async {
        while let rows @ 1.. = trial.backend.mark(ROWS_PER_STATEMENT, load.delete).await? {
            marked.set(marked.get() + rows);
        }
        Ok(())
    };
    trial.watch(load.messages(), "marked (baseline)", || marked.get(), work).await?;
    let per_second = gauge.stop(marked.get()).per_second;
    trial.backend.clear().await?;
    Ok((format!("server-side {} loop", if load.delete { "DELETE" } else { "UPDATE" }), per_second))
}
