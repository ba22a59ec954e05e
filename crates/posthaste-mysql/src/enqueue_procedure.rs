//! The stored procedure `<table>_enqueue`, for producers in other languages.

use posthaste::{Addition, Error, ErrorKind};

use crate::connection::{Session, Use, get};
use crate::error::Failure;
use crate::store::{Inner, MySqlStore};
use crate::value::text;

const TEMPLATE: &str = include_str!("sql/enqueue_procedure.sql");
const ALREADY_EXISTS: u16 = 1304;

impl MySqlStore {
    /// The statement that creates the procedure `<table>_enqueue`, for other migration tools. It contains semicolons and must
    /// be sent whole. [`migration_sql`](posthaste::Admin::migration_sql) does not include it.
    pub fn enqueue_procedure_sql(&self) -> String {
        self.0.table.fill(TEMPLATE)
    }
}

impl Inner {
    pub(crate) async fn enqueue_procedure(&self) -> Result<Addition, Error> {
        let rows = self.run(Use::Other, "listing schema additions", &self.find_procedure()).await?;
        let is_ours = rows.first().is_some_and(|row| matches!(get(row, "ours"), Ok(true)));
        Ok(Addition::new(Addition::ENQUEUE_FUNCTION, is_ours))
    }

    /// Returns `false` if the procedure already exists.
    pub(crate) async fn add_enqueue_procedure(&self) -> Result<bool, Error> {
        let timeout = self.options.migration_timeout;
        let session = self.connections.apart(timeout.saturating_mul(3), timeout).await;
        self.add_enqueue_procedure_in(&mut session.map_err(|failure| self.procedure_error(failure))?).await
    }

    pub(crate) async fn add_enqueue_procedure_in(&self, session: &mut Session) -> Result<bool, Error> {
        match self.create_procedure(session).await {
            Err(failure) if failure.code() == Some(ALREADY_EXISTS) => Ok(false),
            created => created.map_err(|failure| self.procedure_error(failure)),
        }
    }

    async fn create_procedure(&self, session: &mut Session) -> Result<bool, Failure> {
        let Some(found) = session.rows(&self.find_procedure()).await?.pop() else {
            return session.ask(&self.table.fill(TEMPLATE)).await.map(|_| true);
        };
        if get(&found, "ours")? {
            return Ok(false);
        }
        let text = format!(
            "{} exists and was not created by posthaste; rename it, then run `posthaste migrate`",
            self.table.qualified("enqueue")
        );
        Err(Error::new(ErrorKind::ForeignTable, text).into())
    }

    fn find_procedure(&self) -> String {
        let name = [("database", text(&self.database)), ("name", text(&self.table.derived("enqueue")))];
        self.sql.enqueue_procedure_found.bind(&name)
    }

    fn procedure_error(&self, failure: Failure) -> Error {
        let doing = format!("creating the procedure {}", self.table.qualified("enqueue"));
        failure.into_error(&doing, &format!("CREATE ROUTINE on the database {}", self.database))
    }
}
