//! Lists and spells the tables of any kind of database.

use std::path::PathBuf;

use posthaste::Error;
use posthaste::dialect::{MySqlTable, PostgresTable, SqliteTable};
use posthaste_runtime::internal::{Catalog, Pattern, catalog_filters};
use posthaste_sqlite::{SqliteOptions, SqliteStore};

use crate::database::{DatabaseUrl, Extras, Target, sqlite_store};
use crate::failure::Failure;

pub(super) enum Server {
    Sqlite(PathBuf, SqliteStore),
    Remote(Extras),
}

impl Server {
    /// The schema of the target's table becomes the default schema.
    pub(super) fn open(target: &Target) -> Result<Self, Failure> {
        if let DatabaseUrl::Sqlite(path) = DatabaseUrl::parse(target.require_url()?)? {
            let store = sqlite_store(&path, SqliteOptions::default(), target.pools.as_ref())?;
            return Ok(Self::Sqlite(path, store));
        }
        let database = target.open_unchecked()?;
        database
            .extras
            .map(Self::Remote)
            .ok_or_else(|| Failure::failed("this database cannot list its tables"))
    }

    pub(super) async fn catalog(&self, patterns: &[Pattern]) -> Result<Catalog, Error> {
        let (schemas, tables) = catalog_filters(patterns);
        let (default_schema, rows) = self.list(&schemas, &tables).await?;
        Ok(Catalog::new(default_schema, rows))
    }

    /// The default schema and its tables.
    pub(super) async fn own_tables(&self) -> Result<(String, Vec<String>), Error> {
        let (schema, rows) = self.list("^$", ".").await?;
        Ok((schema, rows.into_iter().filter_map(|(_, table)| table).collect()))
    }

    /// The default schema, and the schemas and tables that match two regular expressions. The default schema always
    /// matches, and so does every table of SQLite.
    async fn list(
        &self,
        schemas: &str,
        tables: &str,
    ) -> Result<(String, Vec<(String, Option<String>)>), Error> {
        Ok(match self {
            Self::Sqlite(path, store) => {
                let tables = if path.exists() { store.list_tables().await? } else { Vec::new() };
                let rows = tables.into_iter().map(Some).chain([None]).map(|table| (String::new(), table));
                (String::new(), rows.collect())
            }
            Self::Remote(Extras::Postgres(store)) => store.list_tables(schemas, tables).await?,
            Self::Remote(Extras::MySql(store)) => store.list_tables(schemas, tables).await?,
        })
    }

    /// A value of `--table` without its schema and quotes.
    pub(super) fn unqualified(&self, table: &str) -> Result<String, Error> {
        Ok(match self {
            Self::Sqlite(..) => table.to_owned(),
            Self::Remote(Extras::Postgres(_)) => PostgresTable::parse(table)?.derived(""),
            Self::Remote(Extras::MySql(_)) => MySqlTable::parse(table)?.derived(""),
        })
    }

    /// The name of a side table. It fails if the store does not accept the schema's or the table's name.
    pub(super) fn derived(&self, schema: &str, table: &str, suffix: &str) -> Result<String, Error> {
        Ok(match self {
            Self::Sqlite(..) => SqliteTable::new(table)?.derived(suffix),
            Self::Remote(Extras::Postgres(_)) => PostgresTable::new(schema, table)?.derived(suffix),
            Self::Remote(Extras::MySql(_)) => {
                MySqlTable::parse(&self.spell(Some(schema), table))?.derived(suffix)
            }
        })
    }

    /// A table as `--table` takes it.
    pub(super) fn spell(&self, schema: Option<&str>, table: &str) -> String {
        let quote = match self {
            Self::Sqlite(..) => return table.to_owned(),
            Self::Remote(Extras::Postgres(_)) => "\"",
            Self::Remote(Extras::MySql(_)) => "`",
        };
        let parts = schema.into_iter().chain([table]).map(|part| {
            if part.contains('.') || part.starts_with(quote) {
                format!("{quote}{}{quote}", part.replace(quote, &quote.repeat(2)))
            } else {
                part.to_owned()
            }
        });
        parts.collect::<Vec<_>>().join(".")
    }
}
