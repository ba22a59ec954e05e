//! The addition `relay-health`: a column in which relays store their reports.

use std::time::Duration;

use mysql_async::Row;
use posthaste::dialect::LiveRelay;
use posthaste::{Addition, Error, StoredReport};

use crate::connection::session::{Purpose, first, get, get_uuid};
use crate::error::Failure;
use crate::schema::layout;
use crate::store::handle::{Inner, MySqlStore};
use crate::table::value::{duration, int, list, lossy, text};

/// Renewals queue behind the request for the lock. Producers do not use the table.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const DUPLICATE_COLUMN: u16 = 1060;
/// How many lanes are revised in one round trip.
const LANES_PER_TRIP: usize = 32;

impl MySqlStore {
    /// The statements that apply [`Addition::RELAY_HEALTH`], for other migration tools. They need one connection, and can be
    /// run again. [`migration_sql`](posthaste::Admin::migration_sql) does not include them.
    pub fn relay_health_sql(&self) -> String {
        layout::unless_column_exists(&self.0.table, "relay", "report", &self.0.add_column_sql())
    }
}

impl Inner {
    fn add_column_sql(&self) -> String {
        format!("ALTER TABLE {} ADD COLUMN report MEDIUMBLOB NULL", self.table.qualified("relay"))
    }

    pub(crate) async fn relay_health(&self) -> Result<Addition, Error> {
        let table = [("database", text(&self.database)), ("table", text(&self.table.derived("relay")))];
        let columns =
            self.run(Purpose::Other, "listing schema additions", &self.sql.columns.bind(&table)).await?;
        let exists = columns.iter().any(|row| get::<String>(row, "name").is_ok_and(|name| name == "report"));
        Ok(Addition::new(Addition::RELAY_HEALTH, exists))
    }

    /// Returns `false`, without taking a lock, if the column exists.
    pub(crate) async fn add_relay_health(&self) -> Result<bool, Error> {
        if self.relay_health().await?.applied {
            return Ok(false);
        }
        let added = async {
            let mut session =
                self.connections.dedicated(self.options.migration_timeout, LOCK_TIMEOUT).await?;
            session.query(&self.add_column_sql()).await
        };
        match added.await {
            Ok(_) => Ok(true),
            Err(failure) if failure.code() == Some(DUPLICATE_COLUMN) => Ok(false),
            Err(failure) => Err(failure
                .into_error("adding relay-health", &format!("ALTER on {}", self.table.qualified("relay")))),
        }
    }

    pub(crate) async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        let operation = "reading the relays' reports";
        let rows = self.run(Purpose::Other, operation, &self.sql.live_relays.text()).await?;
        let relays = live_relays(&rows).map_err(|failure| self.error(operation, failure))?;
        Ok(relays.iter().filter_map(LiveRelay::stored_report).collect())
    }

    /// Revises each lane in a transaction of its own, which holds no lock while it waits and so cannot deadlock.
    pub(crate) async fn end_backoff(&self) -> Result<(), Error> {
        let operation = "ending backoffs";
        let rows = self.run(Purpose::Other, operation, &self.sql.lane_counts.text()).await?;
        let total: u16 = first(&rows, "total").map_err(|failure| self.error(operation, failure))?;
        let revise = |lane: u16| self.sql.bump_revisions.bind(&[("lanes", list([int(lane)]))]);
        for statements in (0..total).map(revise).collect::<Vec<_>>().chunks(LANES_PER_TRIP) {
            self.change(Purpose::Other, operation, &statements.join(";")).await?;
        }
        self.waker.wake();
        Ok(())
    }
}

/// Whether the rows of `live_relays.sql` have the column for reports.
pub(crate) fn has_reports(rows: &[Row]) -> bool {
    rows.first().is_some_and(|row| row.columns_ref().iter().any(|column| column.name_ref() == b"report"))
}

/// Reads the rows of `live_relays.sql`.
pub(crate) fn live_relays(rows: &[Row]) -> Result<Vec<LiveRelay>, Failure> {
    let mut relays = Vec::new();
    for row in rows {
        let Some(lease_left) = get(row, "lease_left")? else { continue };
        relays.push(LiveRelay {
            id: get_uuid(row, "id")?.to_string(),
            name: lossy(get(row, "name")?),
            destinations: get::<String>(row, "destinations")?.split(',').map(str::to_owned).collect(),
            lease_left: duration(lease_left),
            report: get(row, "report").ok().flatten(),
        });
    }
    Ok(relays)
}
