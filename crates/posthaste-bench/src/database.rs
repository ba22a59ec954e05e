//! The database that a benchmark runs on.

use std::path::PathBuf;

use posthaste_connect::pool::PasswordProvider;

use crate::backend::{Backend, mysql, postgres};
use crate::{Degraded, Error, Load};

/// The database to benchmark. Existing data is never touched.
#[derive(Clone)]
#[non_exhaustive]
pub enum Database {
    /// The path of a SQLite file that does not exist yet. Requires the `sqlite` feature.
    Sqlite(PathBuf),
    /// A PostgreSQL connection string. The user must be able to create schemas.
    Postgres(String),
    /// A MySQL or MariaDB connection string. The user must be able to create databases.
    MySql(String),
}

impl Database {
    pub(crate) fn url(&self) -> String {
        match self {
            Self::Sqlite(path) => format!("sqlite:{}", path.display()),
            Self::Postgres(url) | Self::MySql(url) => url.clone(),
        }
    }

    pub(crate) fn why_no_server_cpu(&self) -> &'static str {
        match self {
            Self::Sqlite(_) => "SQLite has no server; its work is part of this process",
            Self::Postgres(_) | Self::MySql(_) => {
                "the server's processes are not visible in /proc; run the benchmark on its Linux host"
            }
        }
    }

    /// Creates a backend with an empty outbox, which relays reach at `relay_url`. Also returns the name of its
    /// schema, database or file, which the caller must remove.
    pub(crate) async fn create_backend(
        &self,
        load: &Load,
        relay_url: &str,
        password: Option<&PasswordProvider>,
    ) -> Result<(Box<dyn Backend>, String), Error> {
        self.check_support(load)?;
        let name = format!("posthaste_bench_{}", &uuid::Uuid::new_v4().simple().to_string()[..16]);
        let backend: Box<dyn Backend> = match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => Box::new(crate::backend::sqlite::SqliteBackend::create(path)?),
            #[cfg(not(feature = "sqlite"))]
            Self::Sqlite(_) => return Err(Error::invalid("SQLite requires the `sqlite` feature")),
            Self::Postgres(url) => {
                Box::new(postgres::PostgresBackend::create(url, relay_url, password, &name, load).await?)
            }
            Self::MySql(url) => {
                Box::new(mysql::MySqlBackend::create(url, relay_url, password, &name, load).await?)
            }
        };
        if let Err(error) = backend.create_tables().await {
            backend.remove().await?;
            return Err(error);
        }
        Ok((backend, if let Self::Sqlite(path) = self { path.display().to_string() } else { name }))
    }

    fn check_support(&self, load: &Load) -> Result<(), Error> {
        let (is_sqlite, is_mysql) = (matches!(self, Self::Sqlite(_)), matches!(self, Self::MySql(_)));
        let unsupported = [
            ("--partition", "PostgreSQL or MySQL", is_sqlite && load.partition.is_some()),
            (
                "--degraded uncommitted",
                "PostgreSQL or MySQL",
                is_sqlite && load.degraded == Some(Degraded::Uncommitted),
            ),
            ("--layout", "MySQL", !is_mysql && load.layout.is_some()),
            ("--velmie-stand-in", "MySQL", !is_mysql && load.velmie_stand_in),
        ];
        match unsupported.iter().find(|(_, _, is_set)| *is_set) {
            Some((option, required, _)) => Err(Error::invalid(format!(
                "this database does not support {option}; it requires {required}"
            ))),
            None => Ok(()),
        }
    }
}
