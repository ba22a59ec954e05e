//! The stored procedure `<table>_enqueue`, for producers in other languages.

use std::sync::Arc;
use std::time::Duration;

use posthaste::dialect::MySqlTable;
use posthaste::dialect::checks::Routine;
use posthaste::{Addition, Error, ErrorKind};

use crate::connection::{Purpose, Session, first, get};
use crate::error::Failure;
use crate::table::value::{Literal, text};
use crate::table::{Table, statements};

const TEMPLATE: &str = include_str!("enqueue_procedure.sql");
const ALREADY_EXISTS: u16 = 1304;
/// MySQL has this clause from 8.0.29 on.
const IF_NOT_EXISTS: &str = "/*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ ";

/// The state of the procedure, as far as the user can see it.
pub(crate) enum Procedure {
    Known(Routine),
    /// Posthaste created it, but the user may not read its body.
    Unreadable,
    /// It does not exist, or the user has no privilege on it.
    Unlisted,
}

statements! { struct Sql { find_procedure, procedure_grants } }

/// Inspects, installs and repairs the procedure.
pub(crate) struct EnqueueProcedure {
    table: Arc<Table>,
    sql: Sql,
    migration_timeout: Duration,
}

impl EnqueueProcedure {
    pub(crate) fn new(table: &Arc<Table>, migration_timeout: Duration) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), migration_timeout }
    }

    /// The statement that creates the procedure unless it exists.
    pub(crate) fn repeatable_sql(&self) -> String {
        self.create_sql(IF_NOT_EXISTS)
    }

    pub(crate) async fn status(&self) -> Result<Addition, Error> {
        let operation = "listing schema additions";
        let mut session = self.table.session(Purpose::Other, operation).await?;
        let found = self.find(&mut session).await;
        let found = self.table.finish(session, operation, found).await?;
        let works =
            matches!(found, Procedure::Unreadable | Procedure::Known(Routine::Current | Routine::Outdated));
        Ok(Addition::new(Addition::ENQUEUE_FUNCTION, works))
    }

    /// Installs or repairs the procedure. Returns `false` if it worked already.
    pub(crate) async fn add(&self) -> Result<bool, Error> {
        let timeout = self.migration_timeout;
        let session = self.table.connections.dedicated(timeout.saturating_mul(3), timeout).await;
        self.add_in(&mut session.map_err(|failure| self.error(failure))?).await
    }

    pub(crate) async fn add_in(&self, session: &mut Session) -> Result<bool, Error> {
        match self.create(session).await {
            Err(failure) if failure.code() == Some(ALREADY_EXISTS) => Ok(false),
            created => created.map_err(|failure| self.error(failure)),
        }
    }

    fn create_sql(&self, condition: &str) -> String {
        let (before, after) = TEMPLATE.split_once("{procedure}").unwrap_or_default();
        let (name, unqualified) = (self.table.name.qualified("enqueue"), self.table.name.unqualified());
        format!("{}{condition}{name}{}", unqualified.fill(before), unqualified.fill(after))
    }

    pub(crate) async fn find(&self, session: &mut Session) -> Result<Procedure, Failure> {
        let find = self.sql.find_procedure.bind(&self.catalog_name());
        let Some(found) = session.rows(&find).await?.pop() else { return Ok(Procedure::Unlisted) };
        if !get::<bool>(&found, "ours")? {
            return Ok(Procedure::Known(Routine::Foreign));
        }
        // Unlike information_schema, this shows the body as it was written.
        let shown =
            session.rows(&format!("SHOW CREATE PROCEDURE {}", self.table.name.qualified("enqueue"))).await?;
        let Some(body) = first::<Option<String>>(&shown, "Create Procedure")? else {
            return Ok(Procedure::Unreadable);
        };
        let (database, table) = (MySqlTable::quote(&self.table.database), self.table.name.unqualified());
        let writes_to = |target: String| body.contains(&format!("INSERT INTO {target} ("));
        Ok(Procedure::Known(if writes_to(table.to_string()) {
            Routine::Current
        } else if writes_to(format!("{database}.{table}")) {
            Routine::Outdated
        } else {
            Routine::Broken
        }))
    }

    async fn create(&self, session: &mut Session) -> Result<bool, Failure> {
        match self.find(session).await? {
            Procedure::Unlisted => session.query(&self.create_sql("")).await.map(|_| true),
            Procedure::Known(Routine::Broken) => self.replace(session).await.map(|()| true),
            Procedure::Known(Routine::Foreign) => {
                let text = format!(
                    "{} exists and was not created by posthaste; rename it, then run `posthaste migrate`",
                    self.table.name.qualified("enqueue")
                );
                Err(Error::new(ErrorKind::ForeignTable, text).into())
            }
            // Replacing a procedure that works would make concurrent calls fail.
            Procedure::Known(_) | Procedure::Unreadable => Ok(false),
        }
    }

    async fn replace(&self, session: &mut Session) -> Result<(), Failure> {
        let (name, create) = (self.table.name.qualified("enqueue"), self.create_sql(""));
        if session.server().is_mariadb {
            // This keeps the grants.
            return session.query(&create.replacen("CREATE", "CREATE OR REPLACE", 1)).await.map(drop);
        }
        let grantees = session.rows(&self.sql.procedure_grants.bind(&self.catalog_name())).await;
        session.query(&format!("DROP PROCEDURE IF EXISTS {name}")).await?;
        session.query(&create).await?;
        let restored = async {
            for row in grantees? {
                let quoted = |column| get::<String>(&row, column).map(|it| MySqlTable::quote(&it));
                let (user, host) = (quoted("user")?, quoted("host")?);
                session.query(&format!("GRANT EXECUTE ON PROCEDURE {name} TO {user}@{host}")).await?;
            }
            Ok::<_, Failure>(())
        };
        restored.await.map_err(|_| {
            let text = format!(
                "the procedure {name} was replaced, but this user cannot restore its grants; run \
                 `GRANT EXECUTE ON PROCEDURE` again for each producer"
            );
            Error::new(ErrorKind::PermissionDenied, text).into()
        })
    }

    fn catalog_name(&self) -> [(&'static str, Literal); 2] {
        [("database", text(&self.table.database)), ("name", text(&self.table.name.derived("enqueue")))]
    }

    fn error(&self, failure: Failure) -> Error {
        let operation = format!("creating the procedure {}", self.table.name.qualified("enqueue"));
        failure.into_error(
            &operation,
            &format!(
                "CREATE ROUTINE (to replace it, also ALTER ROUTINE) on the database {}",
                self.table.database
            ),
        )
    }
}
