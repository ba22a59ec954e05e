//! Runs statements on a checked-out connection, pipelined and within a deadline.

use std::pin::pin;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::TryStreamExt;
use futures_util::future::join_all;
use posthaste_connect::pool::{Checkout, Purpose};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, RowStream, Statement};

use super::connector::PostgresConnector;
use super::settings::Begin;
use crate::error::Failure;

/// Parameters with their types. The types let a statement run without a round trip to prepare it, and without session
/// state: through a pooler, the next transaction may run in another server session.
pub(crate) type Params<'a> = &'a [(&'a (dyn ToSql + Sync), Type)];

/// A statement's text and its parameters.
pub(crate) type Query<'a> = (&'a str, Params<'a>);

/// A connection in use. [`finish`](Self::finish) returns it to the pool. Dropping it closes the connection, which rolls
/// back any open transaction.
pub(crate) struct Session {
    checkout: Checkout<PostgresConnector>,
    purpose: Purpose,
    /// Whether its statements are worth a place in the connection's cache.
    should_cache: bool,
}

impl Session {
    pub(super) fn new(checkout: Checkout<PostgresConnector>, purpose: Purpose, should_cache: bool) -> Self {
        Self { checkout, purpose, should_cache }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.checkout.connection.client
    }

    /// Whether the server may have restarted or changed; see [`Checkout::is_new_to`].
    pub(crate) fn is_new_to(&self, seen: &AtomicU64) -> bool {
        self.checkout.is_new_to(seen)
    }

    /// Applies the session's deadline to a future.
    pub(crate) async fn within<T, E: Into<Failure>>(
        &self,
        step: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let result = tokio::time::timeout_at(self.checkout.deadline, step).await;
        result.map_err(|_elapsed| Failure::TimedOut)?.map_err(Into::into)
    }

    /// Runs statements in order, in one round trip, and returns the rows of the last. They form one transaction, except
    /// that each read on a direct connection is a transaction of its own.
    pub(crate) async fn run(&self, begin: &Begin, queries: &[Query<'_>]) -> Result<Vec<Row>, Failure> {
        let mut rows = Vec::new();
        if let Some((last, before)) = queries.split_last() {
            self.stream(begin, before, *last, |row| rows.push(row)).await?;
        }
        Ok(rows)
    }

    /// As [`run`](Self::run), but passes each row of the last statement to `on_row` while the server is still producing
    /// the next. Returns the rows of the earlier statements, and the number of rows that the last wrote or returned.
    pub(crate) async fn stream(
        &self,
        begin: &Begin,
        before: &[Query<'_>],
        last: Query<'_>,
        on_row: impl FnMut(Row) + Send,
    ) -> Result<(Vec<Vec<Row>>, u64), Failure> {
        let pipeline = async {
            let queries: Vec<_> = before.iter().copied().chain([last]).collect();
            let prepared = self.prepare(&queries).await?;
            let client = self.client();
            let is_direct = self.checkout.connection.prepared.is_some();
            let begin = if is_direct { begin.direct(queries.len()) } else { Some(&*begin.with_settings) };

            let (started, results, count, committed) = tokio::join!(
                biased;
                execute(client, begin),
                all_rows(client, &prepared, before),
                for_each_row(client, prepared.last(), last, on_row),
                execute(client, begin.map(|_| "COMMIT")),
            );

            started?;
            let results = results?;
            let count = count?;
            committed?;
            Ok::<_, tokio_postgres::Error>((results, count))
        };
        self.within(pipeline).await
    }

    /// Begins a transaction and runs statements in it, in one round trip. Returns the rows of each, and leaves the
    /// transaction open. `should_prepare` saves the server's planning, at the cost of round trips at the first use.
    pub(crate) async fn begin(
        &self,
        begin: &Begin,
        queries: &[Query<'_>],
        should_prepare: bool,
    ) -> Result<Vec<Vec<Row>>, tokio_postgres::Error> {
        let prepared = if should_prepare { self.prepare(queries).await? } else { Vec::new() };
        let sql = if prepared.is_empty() { &begin.with_settings } else { &begin.plain };

        let client = self.client();
        let (started, results) =
            tokio::join!(biased; client.batch_execute(sql), all_rows(client, &prepared, queries));
        started?;
        results
    }

    /// The prepared form of each statement, or none if they are not cached or the connection is not direct.
    async fn prepare(&self, queries: &[Query<'_>]) -> Result<Vec<Statement>, tokio_postgres::Error> {
        if !self.should_cache {
            return Ok(Vec::new());
        }
        let Some(cache) = &self.checkout.connection.prepared else {
            return Ok(Vec::new());
        };

        let cache = || cache.lock().unwrap_or_else(PoisonError::into_inner);
        let mut prepared = Vec::with_capacity(queries.len());
        for (sql, params) in queries {
            let cached = cache().get(sql);
            if let Some(statement) = cached {
                prepared.push(statement);
                continue;
            }

            let types: Vec<_> = params.iter().map(|(_, ty)| ty.clone()).collect();
            let statement = self.client().prepare_typed(sql, &types).await?;
            cache().insert(sql, statement.clone());
            prepared.push(statement);
        }
        Ok(prepared)
    }

    /// Returns the connection to the pool, unless the result leaves its state uncertain.
    pub(crate) fn finish<T>(self, result: Result<T, Failure>) -> Result<T, Failure> {
        let connection = &self.checkout.connection;
        if result.as_ref().is_err_and(Failure::is_missing_statement) {
            connection.is_pooled.store(true, Ordering::Relaxed);
        }

        // A copy with `default_transaction_read_only` refuses no read, so a relay's reads would stay there.
        let reads_copy = connection.is_read_only && self.purpose == Purpose::Read;
        if reads_copy || result.as_ref().is_err_and(Failure::is_read_only) {
            connection.origin.avoid();
        } else if !result.as_ref().is_err_and(Failure::is_fatal) {
            self.checkout.release(result.is_ok());
        }
        result
    }

    /// As [`finish`](Self::finish), after work that leaves a transaction open if it fails.
    pub(crate) async fn finish_transaction<T>(self, result: Result<T, Failure>) -> Result<T, Failure> {
        let needs_rollback = result.as_ref().is_err_and(|failure| !failure.is_fatal());
        if needs_rollback && self.within(self.client().batch_execute("ROLLBACK")).await.is_err() {
            // Dropping the session closes the connection, whose transaction may still be open.
            return result;
        }
        self.finish(result)
    }
}

/// Pipelines statements, and returns the rows of each or the first error.
async fn all_rows(
    client: &Client,
    prepared: &[Statement],
    queries: &[Query<'_>],
) -> Result<Vec<Vec<Row>>, tokio_postgres::Error> {
    // Each statement is sent when it is first polled, and they are polled in order.
    let results = join_all(queries.iter().enumerate().map(async |(n, query)| {
        let mut rows = Vec::new();
        for_each_row(client, prepared.get(n), *query, |row| rows.push(row)).await?;
        Ok::<_, tokio_postgres::Error>(rows)
    }));
    results.await.into_iter().collect()
}

/// Runs a statement and passes on its rows as they arrive. Returns the number of rows that it wrote or returned.
async fn for_each_row(
    client: &Client,
    prepared: Option<&Statement>,
    (sql, params): Query<'_>,
    mut on_row: impl FnMut(Row),
) -> Result<u64, tokio_postgres::Error> {
    let rows: RowStream = match prepared {
        Some(statement) => client.query_raw(statement, params.iter().map(|(value, _)| *value)).await?,
        None => client.query_typed_raw(sql, params.iter().map(|(value, ty)| (*value, ty.clone()))).await?,
    };
    let mut rows = pin!(rows);
    while let Some(row) = rows.try_next().await? {
        on_row(row);
    }
    Ok(rows.rows_affected().unwrap_or_default())
}

async fn execute(client: &Client, sql: Option<&str>) -> Result<(), tokio_postgres::Error> {
    match sql {
        Some(sql) => client.batch_execute(sql).await,
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::connection::{Connections, Purpose, fixed_source};

    #[posthaste_test_macros::needs(postgres)]
    #[tokio::test]
    async fn a_shared_pool_does_not_cache_occasional_statements() {
        let url = posthaste_test_support::shared::postgres_url();
        let limit = Duration::from_secs(5);
        let connections = Connections::shared(fixed_source(&url), 1, limit);
        let sql = "SELECT count(*), current_setting('enable_seqscan') FROM pg_prepared_statements";
        for (purpose, cached) in [(Purpose::Other, 0_i64), (Purpose::Read, 1)] {
            let session = connections.session(purpose, limit).await.unwrap();
            let rows = session.run(connections.begin_write(), &[(sql, &[])]).await;
            let rows = session.finish(rows).unwrap();
            assert_eq!((rows[0].get(0), rows[0].get(1)), (cached, "off"), "{purpose:?}");
        }
    }

    /// `DEALLOCATE ALL` simulates an undetected pooler that switches the server session.
    #[posthaste_test_macros::needs(postgres)]
    #[tokio::test]
    async fn missing_prepared_statement_disables_preparation() {
        let url = posthaste_test_support::shared::postgres_url();
        let limit = Duration::from_secs(5);
        let connections = Connections::private(fixed_source(&url), 1, limit);
        let query = async || {
            let session = connections.session(Purpose::Read, limit).await.unwrap();
            let is_prepared = session.checkout.connection.prepared.is_some();
            let rows = session.run(connections.begin_read(), &[("SELECT 1", &[])]).await;
            session.finish(rows).map(|rows| (rows.len(), is_prepared))
        };
        assert_eq!(query().await.unwrap(), (1, true));
        let session = connections.session(Purpose::Read, limit).await.unwrap();
        let deallocated = session.within(session.client().batch_execute("DEALLOCATE ALL")).await;
        session.finish(deallocated).unwrap();
        assert!(query().await.is_err(), "the prepared statement no longer exists");
        assert_eq!(query().await.unwrap(), (1, false));
    }
}
