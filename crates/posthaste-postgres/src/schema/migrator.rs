//! Finds and applies pending migrations.

use std::sync::Arc;

use posthaste::dialect::quote;
use posthaste::{Error, ErrorKind, Migration};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::lock::MigrationLock;
use super::restore::{Restorer, Scope};
use super::row_security::RowSecurity;
use super::scripts::{self, OUTBOX, check_version};
use super::wake_trigger;
use crate::connection::Purpose;
use crate::error::Failure;
use crate::options::PostgresOptions;
use crate::table::{Table, statements};

statements! { schema_state, history }

const MIGRATING: &str = "migrating";
const CHECKING: &str = "checking the schema";
/// The maximum lock timeout for changing a table that is in use. Producers queue up while the change waits.
const IN_USE_LOCK_TIMEOUT_MILLIS: i64 = 1_000;

/// The objects that exist under the outbox's names.
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct Catalog {
    has_schema: bool,
    has_table: bool,
    /// Whether the table has the columns of an outbox.
    is_outbox: bool,
    has_history: bool,
    has_inbox: bool,
    has_wake_trigger: bool,
    /// The migrations whose tables and columns exist.
    present: Vec<i64>,
    /// Whether the role may read the lane and destination tables.
    can_read_lanes: bool,
}

/// The applied migrations.
#[derive(Default)]
struct Applied {
    versions: Vec<i64>,
    /// Those of `versions` that were deleted from the history.
    unrecorded: Vec<i64>,
}

/// The migrations of one outbox.
pub(crate) struct Schema {
    table: Arc<Table>,
    sql: Sql,
    options: Arc<PostgresOptions>,
    lock: MigrationLock,
    restorer: Restorer,
}

impl Schema {
    pub(crate) fn new(
        table: Arc<Table>,
        options: Arc<PostgresOptions>,
        lock: MigrationLock,
        row_security: Arc<RowSecurity>,
    ) -> Self {
        let restorer = Restorer::new(table.clone(), row_security);
        Self { sql: Sql::new(table.name()), table, options, lock, restorer }
    }

    /// Applies the pending migrations among `versions`, in one transaction.
    pub(crate) async fn migrate(&self, versions: &[i64]) -> Result<Vec<Migration>, Error> {
        let migrated = async {
            let session = self.table.connections().session(Purpose::Other, self.lock.session_limit()).await?;
            let applied = session.within(self.apply(session.client(), versions)).await?;
            session.finish(Ok(applied))
        };
        migrated.await.map_err(|failure| {
            failure.into_error(MIGRATING, &format!("CREATE on the schema {}", self.quoted_schema()))
        })
    }

    pub(crate) async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        let session = self.table.session(Purpose::Other, CHECKING).await?;
        let pending = session.within(self.find_pending(session.client())).await;
        pending.and_then(|pending| session.finish(Ok(pending))).map_err(|failure| {
            let (schema, history) = (self.quoted_schema(), self.table.name().qualified("migrations"));
            failure.into_error(CHECKING, &format!("USAGE on the schema {schema} and SELECT on {history}"))
        })
    }

    /// A warning if the wake table lacks its row, which [`migrate`](Self::migrate) restores.
    pub(crate) async fn missing_wake_row(&self, operation: &str) -> Result<Option<String>, Error> {
        let is_missing = self.restorer.is_wake_row_missing(operation).await?;
        Ok(is_missing
            .then(|| format!("{} is empty, so relays only poll", self.table.name().qualified("wake"))))
    }

    async fn apply(&self, client: &Client, versions: &[i64]) -> Result<Vec<Migration>, Failure> {
        self.lock.begin(client).await?;
        let catalog = self.catalog(client).await?;
        if !catalog.has_schema {
            client.batch_execute(&format!("CREATE SCHEMA {}", self.quoted_schema())).await?;
        }
        let applied = self.applied(client, &catalog).await?;
        let (mut missing, unrecorded) = self.missing_and_unrecorded(&catalog, &applied);
        missing.retain(|migration| versions.contains(&migration.version));
        if applied.versions.contains(&OUTBOX) {
            let millis = self.lock.timeout_millis().min(IN_USE_LOCK_TIMEOUT_MILLIS);
            client.batch_execute(&format!("SET LOCAL lock_timeout = {millis}")).await?;
        }
        for migration in &missing {
            client.batch_execute(&migration.sql).await.map_err(|error| match error.code() {
                Some(&SqlState::DUPLICATE_TABLE | &SqlState::DUPLICATE_OBJECT) => self.foreign_table(),
                _ => error.into(),
            })?;
            tracing::info!(version = migration.version, name = migration.name, "migration applied");
        }
        let checks_lanes = versions.contains(&OUTBOX) && self.catalog(client).await?.can_read_lanes;
        let scope = if checks_lanes { Scope::All } else { Scope::History };
        if let Some(restore) = self.restorer.migration(client, &unrecorded, scope).await? {
            client.batch_execute(&restore.sql).await?;
            missing.push(restore);
        }
        if versions.contains(&OUTBOX) {
            wake_trigger::refresh_function(self.table.name(), client).await?;
        }
        client.batch_execute("COMMIT").await?;
        Ok(missing)
    }

    async fn find_pending(&self, client: &Client) -> Result<Vec<Migration>, Failure> {
        client.batch_execute(&self.table.connections().begin_write().with_settings).await?;
        let catalog = self.catalog(client).await?;
        let applied = self.applied(client, &catalog).await?;
        let (mut missing, unrecorded) = self.missing_and_unrecorded(&catalog, &applied);
        let scope = if missing.is_empty() && catalog.can_read_lanes { Scope::Lanes } else { Scope::History };
        missing.extend(self.restorer.migration(client, &unrecorded, scope).await?);
        client.batch_execute("COMMIT").await?;
        Ok(missing)
    }

    /// The migrations to apply, and the applied ones that the history lacks.
    fn missing_and_unrecorded(
        &self,
        catalog: &Catalog,
        applied: &Applied,
    ) -> (Vec<Migration>, Vec<Migration>) {
        let all = scripts::migrations(self.table.name(), &self.options).into_iter();
        let (mut unrecorded, mut missing): (Vec<_>, Vec<_>) =
            all.partition(|it| applied.versions.contains(&it.version));
        unrecorded.retain(|migration| applied.unrecorded.contains(&migration.version));
        if self.options.wake_trigger && applied.versions.contains(&OUTBOX) && !catalog.has_wake_trigger {
            let sql = wake_trigger::sql(self.table.name());
            missing.push(Migration { version: OUTBOX, name: "wake trigger".to_owned(), sql });
        }
        (missing, unrecorded)
    }

    async fn catalog(&self, client: &Client) -> Result<Catalog, Failure> {
        let names = ["", "migrations", "inbox"].map(|suffix| self.table.name().qualified(suffix));
        let (schema, trigger) = (self.quoted_schema(), self.table.name().derived("call"));
        let params = [
            (&names[0] as _, Type::TEXT),
            (&names[1] as _, Type::TEXT),
            (&names[2] as _, Type::TEXT),
            (&schema as _, Type::TEXT),
            (&trigger as _, Type::TEXT),
        ];
        let rows = client.query_typed(&self.sql.schema_state, &params).await?;
        let row = rows.first().ok_or_else(|| Failure::no_row(MIGRATING))?;
        Ok(Catalog {
            has_schema: row.get("has_schema"),
            has_table: row.get("has_table"),
            is_outbox: row.get("is_outbox"),
            has_history: row.get("has_history"),
            has_inbox: row.get("has_inbox"),
            has_wake_trigger: row.get("has_wake_trigger"),
            present: row.get("present"),
            can_read_lanes: row.get("can_read_lanes"),
        })
    }

    /// Reads the history, and checks it against the catalog.
    async fn applied(&self, client: &Client, catalog: &Catalog) -> Result<Applied, Failure> {
        if !catalog.has_history {
            let has_tables = catalog.has_table || catalog.has_inbox;
            return if has_tables { Err(self.foreign_table()) } else { Ok(Applied::default()) };
        }
        let rows = client.query_typed(&self.sql.history, &[]).await.map_err(|error| match error.code() {
            Some(&SqlState::UNDEFINED_COLUMN) => self.foreign_table(),
            _ => error.into(),
        })?;
        let mut versions: Vec<i64> = rows.iter().map(|row| row.get("version")).collect();
        let unrecorded: Vec<_> =
            catalog.present.iter().copied().filter(|it| !versions.contains(it)).collect();
        versions.extend(&unrecorded);
        check_version(versions.iter().max().copied())?;
        if versions.contains(&OUTBOX) != catalog.has_table || catalog.has_table != catalog.is_outbox {
            return Err(self.foreign_table());
        }
        Ok(Applied { versions, unrecorded })
    }

    fn foreign_table(&self) -> Failure {
        let text = format!(
            "{} or one of its side tables exists, but was not created by posthaste; choose another name",
            self.table.name()
        );
        Error::new(ErrorKind::ForeignTable, text).into()
    }

    fn quoted_schema(&self) -> String {
        quote(self.table.name().schema())
    }
}
