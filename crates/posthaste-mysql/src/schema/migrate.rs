//! The schema: what it is brought to, and how far it is.
//!
//! DDL here is not part of a transaction. So every statement can be run again, what is missing is found by looking, and a
//! migration is noted only when all of it is done: one that was cut off anywhere is repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use posthaste::dialect::MySqlTable;
use posthaste::{Error, ErrorKind, Migration};

use crate::connection::session::{Purpose, Session, first, get};
use crate::error::Failure;
use crate::schema::layout::{self, Definition};
use crate::store::handle::{Inner, MySqlStore};
use crate::table::value::{int, list, text};

const OUTBOX: i64 = 1;
const INBOX: i64 = 2;
const DESTINATIONS: i64 = 3;
/// The newest migration that this version knows.
pub(crate) const NEWEST: i64 = DESTINATIONS;
const OPERATION: &str = "migrating";
const CHECKING: &str = "checking the schema";
/// How long a migration may take in all: a large table takes long to get an index.
const MAX_DURATION: Duration = Duration::from_hours(24);

/// Every migration of this version.
pub(crate) const ALL: [i64; 3] = [OUTBOX, INBOX, DESTINATIONS];

/// The side tables, each with a column by which it is told from a table of somebody else's.
const SIDE_TABLES: [(&str, &str); 6] = [
    ("migrations", "version"),
    ("lane", "token"),
    ("relay", "leased_until"),
    ("destination", "number"),
    ("key", "idempotency_key"),
    ("inbox", "message_id"),
];

/// What lets a settle change a row where it stands (ADR 0016). The outbox works without it.
const ROW_FORMAT: &str = " ROW_FORMAT=REDUNDANT";

/// The ways in which a table can be changed, the gentlest first.
const ALGORITHMS: [&str; 3] = ["ALGORITHM=INSTANT", "ALGORITHM=INPLACE, LOCK=NONE", "ALGORITHM=COPY"];

/// How far a schema is.
struct State {
    versions: Vec<i64>,
    /// Those of `versions` that were deleted from the history.
    unrecorded: Vec<i64>,
    outbox: Option<Definition>,
}

impl Inner {
    /// All migrations, as they are for these options.
    pub(crate) fn migrations(&self) -> Vec<Migration> {
        let migration = |version, name: &str, sql| Migration { version, name: name.to_owned(), sql };
        let recorded = |version: i64, name: &str, sql: String| {
            let record = self.sql.record_migration.bind(&[("version", int(version)), ("name", text(name))]);
            migration(version, name, format!("{sql}\n{record};\n"))
        };
        vec![
            recorded(OUTBOX, "outbox", layout::outbox(&self.table, &self.options)),
            recorded(INBOX, "inbox", layout::inbox(&self.table)),
            recorded(DESTINATIONS, "destinations", layout::repeatable_destinations(&self.table)),
        ]
    }

    pub(crate) async fn migrate(&self, wanted: &[i64]) -> Result<Vec<Migration>, Error> {
        let session = self.connections.dedicated(MAX_DURATION, self.options.migration_timeout).await;
        let mut session = session.map_err(|failure| self.migration_error(failure))?;
        let migrated = self.migrate_in(&mut session, wanted).await;
        self.order_cache.expire();
        // The connection is closed, and with it the lock is given back.
        migrated.map_err(|failure| self.migration_error(failure))
    }

    /// Under a lock of this outbox's, which ends with the connection.
    async fn migrate_in(&self, session: &mut Session, wanted: &[i64]) -> Result<Vec<Migration>, Failure> {
        let name = format!("{}.{}", self.database, self.table.derived(""));
        let seconds = self.options.migration_timeout.as_secs().max(1);
        // A hash, as names of locks are short.
        let lock = format!(
            "SELECT GET_LOCK(CONCAT('posthaste:', LEFT(SHA2({}, 256), 50)), {seconds}) AS locked",
            text(&name).as_sql()
        );
        let locked: Option<i64> = first(&session.rows(&lock).await?, "locked")?;
        if locked != Some(1) {
            let text = "another migration of the same outbox is running; try again when it has finished";
            return Err(Error::new(ErrorKind::Unavailable, text).into());
        }
        let state = self.state(session).await?;
        let mut missing = self.migrations();
        missing.retain(|it| wanted.contains(&it.version) && !state.versions.contains(&it.version));
        for migration in &missing {
            self.apply(session, migration).await?;
            tracing::info!(version = migration.version, name = migration.name, "migration applied");
        }
        if let Some(repair) = self.repair(session, &state.unrecorded, wanted.contains(&OUTBOX)).await? {
            session.query(&repair.sql).await?;
            missing.push(repair);
        }
        // Never an error: the caller must learn which migrations were applied, to create the first partitions.
        if wanted.contains(&OUTBOX)
            && let Err(error) = self.add_enqueue_procedure_in(session).await
        {
            tracing::warn!(%error, "installing the enqueue procedure failed; only SQL producers use it");
        }
        Ok(missing)
    }

    async fn apply(&self, session: &mut Session, migration: &Migration) -> Result<(), Failure> {
        let mut statements = layout::statements(&migration.sql);
        let record = statements.pop();
        if migration.version == DESTINATIONS {
            // Without prepared statements, which some proxies refuse.
            statements = layout::statements(&layout::destinations(&self.table));
        }
        for statement in statements {
            match session.query(&statement).await {
                // 1060: the column is there already, by a migration that was cut off.
                Err(failure) if failure.code() == Some(1060) => {}
                // 1118: in pages below 16 kB a row of this format has no room.
                Err(failure) if failure.code() == Some(1118) && statement.contains(ROW_FORMAT) => {
                    session.query(&statement.replace(ROW_FORMAT, "")).await?;
                }
                other => drop(other?),
            }
        }
        if migration.version == OUTBOX {
            self.adopt(session).await?;
        }
        if let Some(record) = record {
            session.query(&record).await?;
        }
        Ok(())
    }

    /// Adds what an outbox lacks that somebody else made, or a migration that was cut off.
    async fn adopt(&self, session: &mut Session) -> Result<(), Failure> {
        let Some(definition) = self.definition(session).await? else { return Ok(()) };
        definition.check(&self.table)?;
        for change in definition.changes(self.options.lanes) {
            self.alter(session, &change).await?;
        }
        Ok(())
    }

    /// Makes one change in the gentlest way that the server takes, and says so before it copies the table.
    async fn alter(&self, session: &mut Session, change: &str) -> Result<(), Failure> {
        for algorithm in ALGORITHMS {
            let statement = format!("ALTER TABLE {} {change}, {algorithm}", self.table);
            if algorithm == ALGORITHMS[2] {
                tracing::warn!(statement, "this copies the whole table; producers wait until it is done");
            } else {
                tracing::info!(statement, "adopting the outbox table");
            }
            match session.query(&statement).await {
                // 1845, 1846: not in this way; 1221: not with this statement.
                Err(failure)
                    if algorithm != ALGORITHMS[2] && matches!(failure.code(), Some(1845 | 1846 | 1221)) => {}
                // 1060, 1061: it is there already, by a migration that was cut off.
                Err(failure) if matches!(failure.code(), Some(1060 | 1061)) => return Ok(()),
                other => return other.map(|_answers| ()),
            }
        }
        Ok(())
    }

    /// What stands under the outbox's name.
    async fn definition(&self, session: &mut Session) -> Result<Option<Definition>, Failure> {
        let name = self.table_name();
        let mut results = Vec::new();
        for statement in [&self.sql.table_status, &self.sql.columns, &self.sql.indexes] {
            results.push(session.rows(&statement.bind(&name)).await?);
        }
        let Some(table) = results[0].first() else { return Ok(None) };
        let pairs = |rows: &[mysql_async::Row], second: &str| {
            rows.iter()
                .map(|row| Ok((get(row, "name")?, get(row, second)?)))
                .collect::<Result<Vec<_>, Failure>>()
        };
        Ok(Some(Definition {
            engine: get::<Option<String>>(table, "engine")?.unwrap_or_default(),
            is_partitioned_mariadb: session.server().is_mariadb
                && get::<Option<bool>>(table, "partitioned")?.unwrap_or_default(),
            columns: pairs(&results[1], "type")?,
            indexes: pairs(&results[2], "columns")?,
        }))
    }

    /// The names of the side tables that are there. Each must be of an engine that knows transactions and locks of rows.
    async fn side_tables(&self, session: &mut Session) -> Result<BTreeSet<String>, Failure> {
        let names = SIDE_TABLES.map(|(suffix, _)| self.table.derived(suffix));
        let tables = list(names.iter().map(|name| text(name)));
        let definition =
            self.sql.table_engines.bind(&[("database", text(&self.database)), ("tables", tables)]);
        let mut existing = BTreeSet::new();
        for row in session.rows(&definition).await? {
            let (name, engine): (String, Option<String>) = (get(&row, "name")?, get(&row, "engine")?);
            layout::check_engine(&MySqlTable::quote(&name), engine.as_deref().unwrap_or_default())?;
            existing.insert(name);
        }
        Ok(existing)
    }

    async fn state(&self, session: &mut Session) -> Result<State, Failure> {
        let existing = self.side_tables(session).await?;
        let mut outbox = self.definition(session).await?;
        let rows = match session.rows(&self.sql.applied_migrations.text()).await {
            Err(failure) if failure.code() == Some(1054) => {
                return Err(foreign_side_table(&self.table.derived("migrations")).into());
            }
            // It is not there. Who may not see it is told so instead.
            Err(failure) if failure.code() == Some(1146) => {
                if let Some(name) = existing.first() {
                    return Err(foreign_side_table(name).into());
                }
                if let Some(definition) = &outbox {
                    definition.check(&self.table)?;
                }
                return Ok(State { versions: Vec::new(), unrecorded: Vec::new(), outbox });
            }
            rows => rows?,
        };
        let mut versions: Vec<i64> = rows.iter().map(|row| get(row, "version")).collect::<Result<_, _>>()?;
        if versions.len() < ALL.len() {
            self.check_side_tables(session, &existing).await?;
        }
        check_version(versions.iter().max().copied())
            .or_else(|error| if versions.is_empty() { Ok(()) } else { Err(error) })?;
        let is_complete = |outbox: &Option<Definition>| outbox.as_ref().is_some_and(Definition::is_complete);
        if versions.contains(&OUTBOX) && !is_complete(&outbox) {
            // MariaDB's information_schema leaves out a table that the server cannot open at once (warning 1684).
            // This waits for it; that it is not there is told below.
            let _ = session.query(&format!("SELECT 1 FROM {} LIMIT 0", self.table)).await;
            outbox = self.definition(session).await?;
        }
        if versions.contains(&OUTBOX) && !is_complete(&outbox) {
            return Err(self.foreign_table().into());
        }
        // The last migration's table shows that the first was not merely interrupted: the history was emptied.
        let mut unrecorded = Vec::new();
        if !versions.contains(&OUTBOX)
            && is_complete(&outbox)
            && existing.contains(&self.table.derived("destination"))
        {
            unrecorded.extend(ALL.into_iter().filter(|version| !versions.contains(version)));
            versions.extend(&unrecorded);
        }
        Ok(State { versions, unrecorded, outbox })
    }

    /// Refuses side tables that are not ours, before a migration stumbles over them.
    async fn check_side_tables(
        &self,
        session: &mut Session,
        existing: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        for (suffix, column) in SIDE_TABLES {
            let name = self.table.derived(suffix);
            if existing.contains(&name) {
                let table = [("database", text(&self.database)), ("table", text(&name))];
                let columns = session.rows(&self.sql.columns.bind(&table)).await?;
                if !columns.iter().any(|row| get::<String>(row, "name").is_ok_and(|it| it == column)) {
                    return Err(foreign_side_table(&name).into());
                }
            }
        }
        Ok(())
    }

    /// A table of that name that is no outbox.
    fn foreign_table(&self) -> Error {
        let text = format!(
            "{} exists, but is incomplete or was not created by posthaste; choose another name",
            self.table
        );
        Error::new(ErrorKind::ForeignTable, text)
    }

    fn migration_error(&self, failure: Failure) -> Error {
        let grants = format!("CREATE, ALTER, INDEX, SELECT and INSERT on the database {}", self.database);
        failure.into_error(OPERATION, &grants)
    }

    pub(crate) async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        let mut session = self.session(Purpose::Other, CHECKING).await?;
        let pending = self.pending_in(&mut session).await;
        session.finish(pending).await.map_err(|failure| {
            failure.into_error(CHECKING, &format!("SELECT on {}", self.table.qualified("migrations")))
        })
    }

    async fn pending_in(&self, session: &mut Session) -> Result<Vec<Migration>, Failure> {
        let state = self.state(session).await?;
        let mut migrations = self.migrations();
        migrations.retain(|migration| !state.versions.contains(&migration.version));
        migrations.extend(self.repair(session, &state.unrecorded, migrations.is_empty()).await?);
        Ok(migrations)
    }

    /// What a migration would change about an outbox that is there: the changes themselves.
    pub(crate) async fn changes(&self) -> Result<Vec<String>, Error> {
        let mut session = self.session(Purpose::Other, CHECKING).await?;
        let state = self.state(&mut session).await;
        let state = session.finish(state).await.map_err(|failure| self.error(CHECKING, failure))?;
        let definition = state.outbox.filter(|_| !state.versions.contains(&OUTBOX));
        Ok(definition.map(|definition| definition.changes(self.options.lanes)).unwrap_or_default())
    }

    /// Refuses a table that is there and cannot be worked with.
    pub(crate) async fn check_table(&self, session: &mut Session) -> Result<(), Failure> {
        self.side_tables(session).await?;
        let Some(definition) = self.definition(session).await? else { return Ok(()) };
        Ok(definition.check(&self.table)?)
    }
}

impl MySqlStore {
    /// Migrates only the inbox, for a consumer that has no outbox.
    ///
    /// # Errors
    /// See [`Admin::migrate`](posthaste::Admin::migrate).
    ///
    /// # Cancel safety
    /// Cancelling may leave the migration incomplete. The next run completes it.
    pub async fn migrate_inbox(&self) -> Result<Vec<Migration>, Error> {
        self.0.migrate(&[INBOX]).await
    }

    /// Returns the `ALTER TABLE` clauses that a migration would apply to adopt an existing outbox table. Empty if the
    /// table is missing or needs no change.
    ///
    /// The migration tries `ALGORITHM=INSTANT`, then `INPLACE, LOCK=NONE`. Adding an index reads the whole table. A
    /// clause that copies the table and blocks producers, as on partitioned MariaDB tables, is marked with a comment
    /// and logs a warning before it runs.
    ///
    /// # Errors
    /// [`ErrorKind::ForeignTable`] if the table cannot be adopted, or a database error.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn changes_to_adopt(&self) -> Result<Vec<String>, Error> {
        self.0.changes().await
    }

    /// Whether payloads are stored in MySQL's `JSON` type, which reorders keys and rounds long numbers. MariaDB stores JSON
    /// unchanged.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`] if the server cannot be reached.
    pub async fn rewrites_payloads(&self) -> Result<bool, Error> {
        let timeout = self.0.options.migration_timeout;
        let definition =
            async { self.0.definition(&mut self.0.connections.dedicated(timeout, timeout).await?).await };
        let definition = definition.await.map_err(|failure| self.0.error(CHECKING, failure))?;
        Ok(definition
            .unwrap_or_default()
            .columns
            .iter()
            .any(|(name, kind)| name == "payload" && kind == "json"))
    }
}

/// A side table of somebody else's.
fn foreign_side_table(name: &str) -> Error {
    let name = MySqlTable::quote(name);
    let text = format!("{name} was not created by posthaste; choose another name");
    Error::new(ErrorKind::ForeignTable, text)
}

/// Checks that the newest migration is one that this version knows.
pub(crate) fn check_version(version: Option<i64>) -> Result<(), Error> {
    match version {
        Some(version) if version > NEWEST => {
            let text = format!(
                "the tables have schema version {version}, but this program supports versions up to {NEWEST}; \
                 upgrade it"
            );
            Err(Error::new(ErrorKind::SchemaTooNew, text))
        }
        Some(_) => Ok(()),
        None => {
            Err(Error::new(ErrorKind::NotMigrated, "the outbox has no migrations; run `posthaste migrate`"))
        }
    }
}
