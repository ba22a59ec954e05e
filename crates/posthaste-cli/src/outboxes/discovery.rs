//! Finds the outboxes that match patterns, with one query of the server's catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Mutex;

use futures_util::future::join_all;
use posthaste::Error;
use posthaste::dialect::{MySqlTable, PostgresTable, SqliteTable};
use posthaste_runtime::internal::{Catalog, Match, Pattern, catalog_filters};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use tokio::sync::OnceCell;

use super::location::{confirm_same_server, locate};
use super::lock::lock;
use super::outbox::{Outbox, identity, url};
use crate::database::{DatabaseUrl, Extras, Target, sqlite_store};
use crate::failure::Failure;

/// What the patterns match. The lists are sorted by name, and exclude the named outboxes.
#[derive(Debug, Default)]
pub(super) struct Matches {
    pub(super) existing: Vec<Outbox>,
    /// The outboxes that do not exist yet, in matching schemas.
    pub(super) missing: Vec<Outbox>,
    /// Existing tables whose names cannot be used.
    pub(super) unusable: Vec<(String, Failure)>,
    /// The outboxes that do not exist yet, and whose names cannot be used.
    pub(super) impossible: Vec<(String, Failure)>,
    /// The patterns that match nothing.
    pub(super) unmatched: Vec<String>,
    /// Maps each match that is also a named outbox to its name in the configuration.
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
pub(super) struct Finder {
    server: OnceCell<Server>,
    /// For each named outbox with another URL, its table if that URL leads to this server too.
    aliases: Mutex<BTreeMap<String, Option<String>>>,
}

enum Server {
    Sqlite(PathBuf, SqliteStore),
    Remote(Extras),
}

impl Finder {
    pub(super) async fn find(
        &self,
        target: &Target,
        patterns: &[Pattern],
        claims: &[Claim],
    ) -> Result<Matches, Failure> {
        let server = self.server.get_or_try_init(async || Server::open(target)).await?;
        let catalog = server.catalog(patterns).await?;
        // The comparison ignores the user, because a named outbox may reach the same table as another user.
        let identify = |other: &Target| {
            let default_schema = (other.url == target.url).then_some(catalog.default_schema.as_str());
            identity(other, default_schema).map(|it| (it.database, it.table))
        };
        let mut taken: BTreeMap<_, _> =
            claims.iter().filter_map(|claim| Some((identify(claim.target.as_ref()?)?, claim))).collect();
        let (tables, unmatched) =
            catalog.matching(patterns, |schema, table, suffix| server.derived(schema, table, suffix).ok());
        let any = Target { table: "outbox".to_owned(), ..target.clone() };
        self.find_aliases(&any, claims, tables.keys().map(|(_, table)| table.to_lowercase()).collect()).await;
        if let Some((database, _)) = identify(&any) {
            let aliases = lock(&self.aliases);
            taken.extend(
                claims
                    .iter()
                    .filter_map(|it| Some(((database.clone(), aliases.get(&it.name)?.clone()?), it))),
            );
        }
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

    /// Asks once whether the named outboxes that could be one of these `tables` are on the server of `target`.
    async fn find_aliases(&self, target: &Target, claims: &[Claim], tables: BTreeSet<String>) {
        let kind = |target: &Target| url(target).map(|url| std::mem::discriminant(&url));
        let is_candidate = |name: &String, other: &Target| {
            let spelled = other.table.to_lowercase();
            other.url != target.url
                && kind(other) == kind(target)
                && !lock(&self.aliases).contains_key(name)
                && tables.iter().any(|table| spelled.contains(table))
        };
        let named = claims.iter().filter_map(|claim| Some((&claim.name, claim.target.as_ref()?)));
        let candidates: Vec<_> = named.filter(|(name, other)| is_candidate(name, other)).collect();
        if candidates.is_empty() {
            return;
        }
        let (own, others) =
            tokio::join!(locate(target), join_all(candidates.iter().map(|(_, other)| locate(other))));
        for ((name, candidate), other) in candidates.into_iter().zip(others) {
            let (Some(own), Some(other)) = (&own, other) else { continue };
            let is_same = if other.server == own.server {
                confirm_same_server(target, candidate).await
            } else {
                Some(false)
            };
            if let Some(is_same) = is_same {
                lock(&self.aliases).insert(name.clone(), is_same.then_some(other.table));
            }
        }
    }
}

impl fmt::Debug for Finder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Finder").finish_non_exhaustive()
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
        Ok(Catalog::new(default_schema, rows))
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
