//! The schema of an outbox for which neither the table name nor the URL gives one.
//!
//! Only the server knows the search path, which can come from the URL, the role or the database. A store therefore starts
//! out in `public`, asks before its first operation, and from then on delegates to a second store if the answer differs.

use std::sync::Arc;

use posthaste::Error;
use posthaste::dialect::PostgresTable;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::dialects::first_schema;
use crate::connection::session::{Purpose, no_row};
use crate::store::handle::{Inner, PostgresStore};

const OPERATION: &str = "connecting";
const PUBLIC: &str = "public";

/// Where the outbox turned out to be.
#[derive(Default)]
pub(crate) struct Location {
    /// `None` if it is where the store assumed.
    elsewhere: Option<Arc<Inner>>,
    /// Set if the choice may not be what the user expects.
    pub(crate) warning: Option<String>,
}

impl PostgresStore {
    /// The store for the outbox's schema. The first call may ask the server.
    pub(crate) async fn inner(&self) -> Result<&Arc<Inner>, Error> {
        if self.0.location.get().is_none() {
            let location = Box::pin(self.0.locate()).await?;
            if let Some(inner) = &self.0.location.get_or_init(|| location).elsewhere {
                self.0.outbox.redirect_to(&inner.outbox);
                self.0.inbox.redirect_to(&inner.inbox);
            }
        }
        Ok(self.current())
    }

    /// The store for the outbox's schema, as far as that is known.
    pub(crate) fn current(&self) -> &Arc<Inner> {
        self.0.location.get().and_then(|location| location.elsewhere.as_ref()).unwrap_or(&self.0)
    }

    /// The store whose SQL to print. Until the server is asked, only a search path in the `options` parameter is known.
    pub(crate) fn offline(&self) -> Arc<Inner> {
        let options = self.0.connections.target.config.get_options();
        let path = options.filter(|_| self.0.location.get().is_none()).and_then(search_path_option);
        let guess = path.and_then(|path| self.0.in_schema(&first_schema(&path)?).ok());
        guess.unwrap_or_else(|| self.current().clone())
    }
}

impl Inner {
    async fn locate(&self) -> Result<Location, Error> {
        let session = self.session(Purpose::Other, OPERATION).await?;
        let (sql, history) = (include_str!("search_path.sql"), self.table.derived("migrations"));
        let row = session.within(async {
            let mut rows = session.client().query_typed(sql, &[(&history, Type::TEXT)]).await?;
            rows.pop().ok_or_else(|| no_row(OPERATION))
        });
        let (schema, warning) =
            self.choose_schema(&row.await.map_err(|failure| self.error(OPERATION, failure))?);
        if schema == PUBLIC {
            session.finish(Ok(())).map_err(|failure| self.error(OPERATION, failure))?;
            return Ok(Location { elsewhere: None, warning });
        }
        // The session is dropped, because this store's connections are not used again.
        let mut elsewhere = self.in_schema(&schema)?;
        if let Some(location) = Arc::get_mut(&mut elsewhere).and_then(|inner| inner.location.get_mut()) {
            location.warning = warning;
        }
        Ok(Location { elsewhere: Some(elsewhere), warning: None })
    }

    /// Chooses as `psql` would, except that an outbox that exists only in `public` stays in use.
    fn choose_schema(&self, row: &Row) -> (String, Option<String>) {
        let name = self.table.derived("");
        if let Some(schema) = row.get::<_, Option<String>>("found_in") {
            let warning = (schema != PUBLIC && row.get("is_in_public")).then(|| {
                format!(
                    "using {schema}.{name} because of the search_path, although public has an outbox too, which older \
                     versions use; name the one you mean with `--table {schema}.{name}` or `--table public.{name}`"
                )
            });
            return (schema, warning);
        }
        let path: &str = row.get("search_path");
        let first = row.get::<_, Option<String>>("first_schema").or_else(|| first_schema(path));
        let first =
            first.filter(|name| PostgresTable::new(name, "t").is_ok()).unwrap_or_else(|| PUBLIC.to_owned());
        if first == PUBLIC || !row.get::<_, bool>("is_in_public") {
            return (first, None);
        }
        let warning = format!(
            "using {}, although public is not in the search_path ({path}), because no schema in it has an outbox; \
             name the one you mean with `--table public.{name}` or `--table {first}.{name}`",
            self.table
        );
        (PUBLIC.to_owned(), Some(warning))
    }

    fn in_schema(&self, schema: &str) -> Result<Arc<Self>, Error> {
        let table = PostgresTable::new(schema, &self.table.derived(""))?;
        Self::new(self.options.clone().table(table.to_string()), self.waker.clone())
    }
}

/// The search path that libpq's `options` parameter sets.
fn search_path_option(options: &str) -> Option<String> {
    let (mut words, mut word, mut characters) = (Vec::new(), String::new(), options.chars());
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            _ if character.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(character),
        }
    }
    words.push(word);
    words.iter().rev().find_map(|word| {
        let setting = word.strip_prefix("-c").or_else(|| word.strip_prefix("--")).unwrap_or(word);
        let (name, path) = setting.split_once('=')?;
        name.replace('-', "_").eq_ignore_ascii_case("search_path").then(|| path.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_search_path_of_the_options_counts() {
        for (options, path) in [
            ("-csearch_path=app", Some("app")),
            ("-c jit=off  -c search_path=a,\\ b", Some("a, b")),
            ("-c search_path=a --SEARCH-PATH=b -c jit=off", Some("b")),
            ("-c application_name=search_path=a", None),
        ] {
            assert_eq!(search_path_option(options).as_deref(), path, "{options}");
        }
    }
}
