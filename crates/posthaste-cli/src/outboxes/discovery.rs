//! Finds the outboxes that match patterns, with one query of the server's catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use posthaste::Error;
use posthaste::dialect::{MySqlTable, PostgresTable, SqliteTable};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use tokio::sync::OnceCell;

use super::outbox::{Outbox, identity};
use super::pattern::{Pattern, catalog_filters};
use crate::database::{DatabaseUrl, Extras, Target, sqlite_store};
use crate::failure::Failure;

/// A wildcard matches only tables that have [`MIN_SIDE_TABLES`] of these. An outbox of the first schema version that
/// has lost one of them still qualifies.
const SIDE_TABLES: [&str; 5] = ["lane", "relay", "key", "migrations", "destination"];
const MIN_SIDE_TABLES: usize = 3;

/// What the patterns match. The lists are sorted by name, and exclude the named outboxes.
#[derive(Debug, Default)]
pub(super) struct Matches {
    pub(super) existing: Vec<Outbox>,
    /// The outboxes that do not exist yet, in matching schemas.
    pub(super) missing: Vec<Outbox>,
    /// Existing tables whose names cannot be used.
    pub(super) unusable: Vec<(String, Failure)>,
    /// The same for missing outboxes.
    pub(super) impossible: Vec<(String, Failure)>,
    /// The patterns that match nothing.
    pub(super) unmatched: Vec<String>,
    /// The configured names of the matches that are named outboxes.
    pub(super) configured: BTreeMap<String, String>,
}

/// A named outbox. No match can have its name or its table.
pub(super) struct Claim {
    pub(super) name: String,
    pub(super) target: Option<Target>,
    /// Whether the target is a guess, because the outbox's settings cannot be loaded.
    pub(super) is_assumed: bool,
}

/// Keeps a store between searches, so that they reuse its connection.
#[derive(Default)]
pub(super) struct Finder(OnceCell<Server>);

enum Server {
    Sqlite(PathBuf, SqliteStore),
    Remote(Extras),
}

/// The relevant tables by schema. SQLite has one schema with an empty name.
struct Catalog {
    default_schema: String,
    schemas: BTreeMap<String, BTreeSet<String>>,
}

impl Finder {
    pub(super) async fn find(
        &self,
        target: &Target,
        patterns: &[Pattern],
        claims: &[Claim],
    ) -> Result<Matches, Failure> {
        let server = self.0.get_or_try_init(async || Server::open(target)).await?;
        let catalog = server.catalog(patterns).await?;
        // A named outbox may connect as another user, so that is left out.
        let identify = |other: &Target| {
            let default_schema = (other.url == target.url).then_some(catalog.default_schema.as_str());
            identity(other, default_schema).map(|it| (it.database, it.table))
        };
        let taken: BTreeMap<_, _> =
            claims.iter().filter_map(|claim| Some((identify(claim.target.as_ref()?)?, claim))).collect();
        let (tables, unmatched) = catalog.matching(server, patterns);
        let mut matches = Matches { unmatched, ..Matches::default() };
        for ((schema, table), Match { exists, is_qualified }) in tables {
            let target = Target { table: server.spell(Some(schema), &table), ..target.clone() };
            let name = server.spell(is_qualified.then_some(schema), &table);
            let claim = if taken.is_empty() { None } else { identify(&target).and_then(|it| taken.get(&it)) };
            let problem = match (claim, server.derived(schema, &table, "")) {
                (Some(claim), _) if !claim.is_assumed || claim.name == name => {
                    matches.configured.insert(name, claim.name.clone());
                    continue;
                }
                (Some(Claim { name, .. }), _) => Some(
                    Failure::failed(format!("it may be the outbox {name}, whose settings cannot be loaded"))
                        .hint("correct those first"),
                ),
                (None, Err(error)) => {
                    Some(Failure::failed(error.to_string()).hint("rename it, or exclude it from the pattern"))
                }
                (None, Ok(_)) if claims.iter().any(|claim| claim.name == name) => Some(
                    Failure::failed("another outbox has this name in the configuration")
                        .hint("rename that one"),
                ),
                (None, Ok(_)) => None,
            };
            match (problem, exists) {
                (None, true) => matches.existing.push(Outbox { name, target }),
                (None, false) => matches.missing.push(Outbox { name, target }),
                (Some(problem), true) => matches.unusable.push((name, problem)),
                (Some(problem), false) => matches.impossible.push((name, problem)),
            }
        }
        for outboxes in [&mut matches.existing, &mut matches.missing] {
            outboxes.sort_by(|a, b| a.name.cmp(&b.name));
        }
        Ok(matches)
    }
}

impl fmt::Debug for Finder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Finder").finish_non_exhaustive()
    }
}

struct Match {
    exists: bool,
    /// Whether its name includes the schema, which it does unless a pattern without a schema matches it.
    is_qualified: bool,
}

impl Catalog {
    /// The matches by schema and table, and the patterns without any.
    fn matching(
        &self,
        server: &Server,
        patterns: &[Pattern],
    ) -> (BTreeMap<(&str, String), Match>, Vec<String>) {
        let (mut matches, mut unmatched) = (BTreeMap::new(), Vec::new());
        for pattern in patterns {
            let (literal, mut is_matched) = (pattern.literal_table(), false);
            for (schema, tables) in &self.schemas {
                if !pattern.matches_schema(schema, &self.default_schema) {
                    continue;
                }
                let is_outbox = |table: &str| {
                    let side_tables =
                        SIDE_TABLES.iter().filter_map(|it| server.derived(schema, table, it).ok());
                    side_tables.filter(|name| tables.contains(name)).count() >= MIN_SIDE_TABLES
                };
                let existing = tables
                    .iter()
                    .filter(|it| pattern.matches_table(it) && (literal.is_some() || is_outbox(it)));
                let mut found: Vec<_> = existing.map(|table| (table.clone(), true)).collect();
                if found.is_empty() {
                    found.extend(literal.clone().map(|table| (table, false)));
                }
                for (table, exists) in found {
                    let entry = matches.entry((schema.as_str(), table));
                    entry.or_insert(Match { exists, is_qualified: true }).is_qualified &=
                        pattern.has_schema();
                    is_matched = true;
                }
            }
            if !is_matched {
                unmatched.push(pattern.text().to_owned());
            }
        }
        (matches, unmatched)
    }
}

impl Server {
    fn open(target: &Target) -> Result<Self, Failure> {
        if let DatabaseUrl::Sqlite(path) = DatabaseUrl::parse(target.require_url()?)? {
            let store = sqlite_store(&path, SqliteOptions::default(), target.pools.as_ref())?;
            return Ok(Self::Sqlite(path, store));
        }
        // The schema of an unqualified table is the default schema.
        let database = Target { table: "outbox".to_owned(), ..target.clone() }.open_unchecked()?;
        database
            .extras
            .map(Self::Remote)
            .ok_or_else(|| Failure::failed("this database cannot list its tables"))
    }

    async fn catalog(&self, patterns: &[Pattern]) -> Result<Catalog, Error> {
        let (schemas, tables) = catalog_filters(patterns);
        let (default_schema, rows) = match self {
            Self::Sqlite(path, store) => {
                let tables = if path.exists() { store.list_tables().await? } else { Vec::new() };
                let rows = tables.into_iter().map(Some).chain([None]).map(|table| (String::new(), table));
                (String::new(), rows.collect())
            }
            Self::Remote(Extras::Postgres(store)) => store.list_tables(&schemas, &tables).await?,
            Self::Remote(Extras::MySql(store)) => store.list_tables(&schemas, &tables).await?,
        };
        let mut schemas = BTreeMap::<_, BTreeSet<_>>::new();
        for (schema, table) in rows {
            schemas.entry(schema).or_default().extend(table);
        }
        Ok(Catalog { default_schema, schemas })
    }

    /// The name of a side table. It fails if the store does not accept the schema's or the table's name.
    fn derived(&self, schema: &str, table: &str, suffix: &str) -> Result<String, Error> {
        Ok(match self {
            Self::Sqlite(..) => SqliteTable::new(table)?.derived(suffix),
            Self::Remote(Extras::Postgres(_)) => PostgresTable::new(schema, table)?.derived(suffix),
            Self::Remote(Extras::MySql(_)) => {
                MySqlTable::parse(&self.spell(Some(schema), table))?.derived(suffix)
            }
        })
    }

    /// A table as `--table` takes it.
    fn spell(&self, schema: Option<&str>, table: &str) -> String {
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
