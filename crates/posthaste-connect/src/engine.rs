//! Recognizes which database a connection string is for.

use posthaste::internal::quotes::unquote;

use crate::keywords;
use crate::url::{go_address_start, split_scheme};

/// The kind of server that a connection string is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    MySql,
}

impl Engine {
    /// Recognizes a URL by its scheme, a libpq `keyword=value` string, or a DSN of Go's MySQL driver.
    pub fn detect(text: &str) -> Option<Self> {
        let text = unquote(text);
        if let Some((scheme, _)) = split_scheme(text) {
            let scheme = scheme.to_ascii_lowercase();
            return match scheme.trim_start_matches("jdbc:").split('+').next()? {
                "postgres" | "postgresql" | "postgis" | "pgsql" | "pgx" | "pgx5" => Some(Self::Postgres),
                "mysql" | "mariadb" | "mysql2" | "trilogy" => Some(Self::MySql),
                _ => None,
            };
        }
        if keywords::split_keyword(text).is_some() {
            return Some(Self::Postgres);
        }
        (go_address_start(text).is_some() || text.contains("@/")).then_some(Self::MySql)
    }
}
