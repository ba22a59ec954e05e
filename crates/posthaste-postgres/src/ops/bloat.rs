//! Keeps operators' queries on pending rows fast when the table needs a vacuum.
//!
//! Until then, the `ready` index can hold millions of entries for processed rows. An index scan checks each in the table,
//! lane by lane, and so reads every page once per lane. A bitmap scan reads each page once, but cannot stop early or mark
//! the entries as dead. A query therefore gets a short time with an index scan before it falls back to a bitmap scan.

use posthaste::Error;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use crate::connection::session::{Purpose, Query};
use crate::error::Failure;
use crate::store::handle::Inner;

const SHORT_TIMEOUT: &str = "SELECT set_config('statement_timeout', '500ms', true)";
const BITMAP_ONLY: &str =
    "SELECT set_config('enable_indexscan', 'off', true), set_config('enable_bitmapscan', 'on', true)";

/// The rows of the statement that completed.
pub(crate) enum Answer {
    Index(Vec<Row>),
    Bitmap(Vec<Row>),
}

/// Both statements together take no longer than the store's timeout.
pub(crate) async fn query(
    store: &Inner,
    operation: &str,
    by_index: Query<'_>,
    by_bitmap: Query<'_>,
) -> Result<Answer, Error> {
    let session = store.session(Purpose::Other, operation).await?;
    let last = |mut answers: Vec<Vec<Row>>| answers.pop().unwrap_or_default();
    let answer = match session.run_all(&store.begin_write, &[(SHORT_TIMEOUT, &[]), by_index]).await {
        Err(Failure::Driver(error)) if error.code() == Some(&SqlState::QUERY_CANCELED) => {
            // The timeout can also interrupt the COMMIT, which leaves the transaction open.
            session
                .within(session.client().batch_execute("ROLLBACK"))
                .await
                .map_err(|failure| store.error(operation, failure))?;
            session
                .run_all(&store.begin_write, &[(BITMAP_ONLY, &[]), by_bitmap])
                .await
                .map(last)
                .map(Answer::Bitmap)
        }
        answers => answers.map(last).map(Answer::Index),
    };
    session.finish(answer).map_err(|failure| store.error(operation, failure))
}
