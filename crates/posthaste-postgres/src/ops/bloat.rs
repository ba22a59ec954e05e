//! Keeps operators' queries on pending rows fast when the table needs a vacuum.
//!
//! Until then, the `ready` index can hold millions of entries for processed rows. An index scan checks each in the
//! table, lane by lane, and so reads every page once per lane. A bitmap scan reads each page once, but cannot stop
//! early or mark the entries as dead. A query therefore gets a short time with an index scan before it falls back to a
//! bitmap scan.

use posthaste::Error;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use crate::connection::{Purpose, Query};
use crate::error::Failure;
use crate::table::Table;

const SHORT_TIMEOUT: &str = "SELECT set_config('statement_timeout', '500ms', true)";
const BITMAP_ONLY: &str =
    "SELECT set_config('enable_indexscan', 'off', true), set_config('enable_bitmapscan', 'on', true)";

/// The rows of the statement that completed.
pub(super) enum Scanned {
    Index(Vec<Row>),
    Bitmap(Vec<Row>),
}

/// Runs the statement for an index scan, then if necessary the one for a bitmap scan, within the store's timeout.
pub(super) async fn query(table: &Table, operation: &str, queries: [Query<'_>; 2]) -> Result<Scanned, Error> {
    let [by_index, by_bitmap] = queries;
    let begin = table.connections().begin_write();
    let session = table.session(Purpose::Other, operation).await?;
    let scanned = match session.run(begin, &[(SHORT_TIMEOUT, &[]), by_index]).await {
        Err(Failure::Driver(error)) if error.code() == Some(&SqlState::QUERY_CANCELED) => {
            // The timeout can also interrupt the COMMIT, which leaves the transaction open.
            let rolled_back = session.within(session.client().batch_execute("ROLLBACK")).await;
            rolled_back.map_err(|failure| table.error(operation, failure))?;
            session.run(begin, &[(BITMAP_ONLY, &[]), by_bitmap]).await.map(Scanned::Bitmap)
        }
        rows => rows.map(Scanned::Index),
    };
    table.finish(session, operation, scanned)
}
