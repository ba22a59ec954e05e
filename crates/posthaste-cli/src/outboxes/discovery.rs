//! Finds the outboxes that match patterns, with one query of the server's catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Mutex;

use futures_util::future::join_all;
use posthaste_runtime::internal::{Match, Pattern};
use tokio::sync::OnceCell;

use super::location::{confirm_same_server, locate};
use super::lock::lock;
use super::outbox::{Outbox, identity, url};
use super::server::Server;
use crate::database::Target;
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

impl Finder {
    pub(super) async fn find(
        &self,
        target: &Target,
        patterns: &[Pattern],
        claims: &[Claim],
    ) -> Result<Matches, Failure> {
        // The schema of an unqualified table is the default schema.
        let any = Target { table: "outbox".to_owned(), ..target.clone() };
        let server = self.server.get_or_try_init(async || Server::open(&any)).await?;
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
