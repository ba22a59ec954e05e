//! Recognizes the engines that only speak PostgreSQL's protocol.

use posthaste::internal::other_engine::OtherEngine;
use tokio_postgres::{Client, SimpleQueryMessage};

pub(crate) const CITUS: OtherEngine = OtherEngine::untested("Citus");
/// Citus, if the outbox is not a local table of the coordinator.
pub(crate) const DISTRIBUTED_CITUS: OtherEngine = OtherEngine::unsuitable(
    "Citus with a distributed outbox",
    "each worker has its own sequence range and locks, which breaks the order within a key",
);
const COCKROACH: OtherEngine = OtherEngine::unsuitable(
    "CockroachDB",
    "it lacks PostgreSQL's pg_locks, by which a relay waits for late commits, and its advisory locks",
);
const YUGABYTE: OtherEngine = OtherEngine::unsuitable(
    "YugabyteDB",
    "each connection caches sequence values, which breaks the order within a key, and rows have no ctid",
);
const DSQL: OtherEngine =
    OtherEngine::unsuitable("Aurora DSQL", "it has no PL/pgSQL, triggers or advisory locks");
const LIMITLESS: OtherEngine = OtherEngine::unsuitable(
    "Aurora Limitless",
    "each router has its own sequence range, which breaks the order within a key, and it has no LISTEN or triggers",
);

const KNOWN: &[(&str, OtherEngine)] = &[
    ("cockroachdb", COCKROACH),
    ("-yb-", YUGABYTE),
    ("yugabyte", YUGABYTE),
    ("aurora dsql", DSQL),
    ("limitless", LIMITLESS),
    ("citus", CITUS),
    ("greenplum", OtherEngine::untested("Greenplum")),
    ("redshift", OtherEngine::untested("Redshift")),
    ("opengauss", OtherEngine::untested("openGauss")),
    ("materialize", OtherEngine::untested("Materialize")),
    ("risingwave", OtherEngine::untested("RisingWave")),
    ("cratedb", OtherEngine::untested("CrateDB")),
];

/// Asks a server what it is, in one round trip. It needs none of the store's settings, which an engine may refuse.
pub(super) async fn recognize(client: &Client) -> Result<Option<OtherEngine>, tokio_postgres::Error> {
    let (version, objects) = tokio::join!(
        biased;
        describe(client, "SELECT version()"),
        describe(client, include_str!("engine_objects.sql")),
    );
    Ok(OtherEngine::recognize(&format!("{} {}", version?, objects?), KNOWN))
}

/// The first column of a query's rows. It is empty if the server does not support the query, or denies it.
async fn describe(client: &Client, sql: &str) -> Result<String, tokio_postgres::Error> {
    let messages = match client.simple_query(sql).await {
        Err(error) if is_refusal(&error) => Vec::new(),
        result => result?,
    };
    let values = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    Ok(values.collect::<Vec<_>>().join(" "))
}

/// Whether the server has refused a statement for good. Class 08 is a connection error, 53 a lack of resources, and 57
/// a timeout or a shutdown.
fn is_refusal(error: &tokio_postgres::Error) -> bool {
    error.code().is_some_and(|state| !["08", "53", "57"].iter().any(|class| state.code().starts_with(class)))
}
