//! The addition `relay-health`: a column in which relays store their reports.

use posthaste::dialect::LiveRelay;
use posthaste::{Addition, Error, StoredReport};
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::connection::session::Purpose;
use crate::error::Failure;
use crate::store::handle::{Inner, PostgresStore};
use crate::table::value::{duration, text};

const HAS_COLUMN: &str =
    "SELECT FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'report'";
/// Renewals queue behind the request for the lock. Producers do not use the table.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '500ms'";

impl PostgresStore {
    /// The SQL that applies [`Addition::RELAY_HEALTH`], for other migration tools. It can be run again.
    /// [`migration_sql`](posthaste::Admin::migration_sql) does not include it.
    pub fn relay_health_sql(&self) -> String {
        self.offline().relay_health_sql()
    }
}

impl Inner {
    fn relay_health_sql(&self) -> String {
        format!("ALTER TABLE {} ADD COLUMN IF NOT EXISTS report text;\n", self.table.qualified("relay"))
    }

    pub(crate) async fn relay_health(&self) -> Result<Addition, Error> {
        let table = self.table.qualified("relay");
        let rows =
            self.run(Purpose::Other, "listing schema additions", HAS_COLUMN, &[(&table, Type::TEXT)]).await?;
        Ok(Addition::new(Addition::RELAY_HEALTH, !rows.is_empty()))
    }

    /// Returns `false`, without taking a lock, if the column exists.
    pub(crate) async fn add_relay_health(&self) -> Result<bool, Error> {
        self.try_add_relay_health().await?
    }

    /// The inner error is the server's refusal, such as a lock timeout. The outer one is a failure to ask.
    pub(crate) async fn try_add_relay_health(&self) -> Result<Result<bool, Error>, Error> {
        if self.relay_health().await?.applied {
            return Ok(Ok(false));
        }
        let operation = "adding relay-health";
        let session = self.session(Purpose::Other, operation).await?;
        // Statements that are sent together are one transaction.
        let sql = format!("{LOCK_TIMEOUT}; {}", self.relay_health_sql());
        let added = session.within(session.client().batch_execute(&sql)).await;
        let grants = format!("ownership of {}", self.table.qualified("relay"));
        let Err(failure) = session.finish(added) else { return Ok(Ok(true)) };
        let is_refusal = matches!(&failure, Failure::Driver(error) if error.code().is_some());
        let error = failure.into_error(operation, &grants);
        if is_refusal { Ok(Err(error)) } else { Err(error) }
    }

    pub(crate) async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        let rows =
            self.run(Purpose::Other, "reading the relays' reports", &self.sql.live_relays, &[]).await?;
        Ok(rows.iter().filter_map(|row| live_relay(row).stored_report()).collect())
    }
}

/// A row of `live_relays.sql`.
pub(crate) fn live_relay(row: &Row) -> LiveRelay {
    LiveRelay {
        id: row.get::<_, Uuid>("id").to_string(),
        name: text(row.get("name")),
        destinations: row.get("destinations"),
        lease_left: duration(row.get("lease_left")),
        report: row.get::<_, Option<_>>("report").map(|json| text(json).into_bytes()),
    }
}
