//! The addition `relay-health`: a column in which relays store their reports.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Addition, Error};

use crate::connection::{Purpose, get};
use crate::schema::catalog::Catalog;
use crate::schema::layout;
use crate::table::Table;

/// Renewals queue behind the request for the lock. Producers do not use the table.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const DUPLICATE_COLUMN: u16 = 1060;

/// Detects and adds the report column.
pub(crate) struct RelayHealth {
    table: Arc<Table>,
    catalog: Arc<Catalog>,
    migration_timeout: Duration,
}

impl RelayHealth {
    pub(crate) fn new(table: &Arc<Table>, catalog: &Arc<Catalog>, migration_timeout: Duration) -> Self {
        Self { table: table.clone(), catalog: catalog.clone(), migration_timeout }
    }

    /// The statements that add the column unless it exists.
    pub(crate) fn repeatable_sql(&self) -> String {
        layout::unless_column_exists(&self.table.name, "relay", "report", &self.add_column_sql())
    }

    fn add_column_sql(&self) -> String {
        format!("ALTER TABLE {} ADD COLUMN report MEDIUMBLOB NULL", self.table.name.qualified("relay"))
    }

    pub(crate) async fn status(&self) -> Result<Addition, Error> {
        let sql = self.catalog.columns_sql("relay");
        let columns = self.table.query(Purpose::Other, "listing schema additions", &sql).await?;
        let exists = columns.iter().any(|row| get::<String>(row, "name").is_ok_and(|name| name == "report"));
        Ok(Addition::new(Addition::RELAY_HEALTH, exists))
    }

    /// Returns `false`, without taking a lock, if the column exists.
    pub(crate) async fn add(&self) -> Result<bool, Error> {
        if self.status().await?.applied {
            return Ok(false);
        }
        let added = async {
            let mut session = self.table.connections.dedicated(self.migration_timeout, LOCK_TIMEOUT).await?;
            session.query(&self.add_column_sql()).await
        };
        match added.await {
            Ok(_) => Ok(true),
            Err(failure) if failure.code() == Some(DUPLICATE_COLUMN) => Ok(false),
            Err(failure) => Err(failure.into_error(
                "adding relay-health",
                &format!("ALTER on {}", self.table.name.qualified("relay")),
            )),
        }
    }
}
