//! The kinds of database.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Sqlite,
    Postgres,
    MySql,
    MariaDb,
}

pub(crate) const MYSQL_ENGINES: [Engine; 2] = [Engine::MySql, Engine::MariaDb];

impl Engine {
    pub(crate) fn is_mysql(self) -> bool {
        MYSQL_ENGINES.contains(&self)
    }

    /// Its name in file names.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Sqlite => "sqlite",
            Self::Postgres => "postgres",
            Self::MySql => "mysql",
            Self::MariaDb => "mariadb",
        }
    }

    /// Its name in reports.
    #[cfg(feature = "failpoints")]
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Sqlite => "SQLite",
            Self::Postgres => "PostgreSQL",
            Self::MySql => "MySQL",
            Self::MariaDb => "MariaDB",
        }
    }
}
