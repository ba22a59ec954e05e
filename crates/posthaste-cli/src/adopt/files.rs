//! The SQL files of each database.

/// The text of `NAME.sql` in a dialect's folder.
macro_rules! sql {
    ($dialect:expr, $name:literal) => {
        match $dialect {
            $crate::database::dialect::Dialect::Postgres => include_str!(concat!("postgres/", $name, ".sql")),
            $crate::database::dialect::Dialect::MySql => include_str!(concat!("mysql/", $name, ".sql")),
            $crate::database::dialect::Dialect::Sqlite => include_str!(concat!("sqlite/", $name, ".sql")),
        }
    };
}
pub(super) use sql;
