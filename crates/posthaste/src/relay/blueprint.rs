//! Builds the parts of a relay: one for its outbox, and one for each branch that it serves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::config::Config;
use super::copier::Copier;
use super::destination::Destination;
use super::driver::{Role, Shared};
use super::events::Hooks;
use super::group::{Member, RelayGroup};
use super::routing::Routing;
use super::settings::{DeadPolicy, Settings};
use crate::admin::RelayInfo;
use crate::branching::{Branch, Branching};
use crate::error::{Error, ErrorKind};
use crate::fan_out::{Branches, COPIER, marked, marker};
use crate::record::Origin;
use crate::retry::RetryPolicy;
use crate::route::Route;
use crate::store::Store;
use crate::support::FanOutSupport;

/// One transaction runs while the next batch waits for the connection.
const COPIES_IN_FLIGHT: usize = 2;
/// Longer than any store's own timeout, whose error is more specific.
const COPY_TIMEOUT: Duration = Duration::from_mins(1);

/// The validated settings of a relay.
pub(super) struct Blueprint {
    pub(super) store: Arc<dyn Store>,
    pub(super) destinations: Vec<Destination>,
    /// Empty for a relay with a single publisher.
    pub(super) routes: Vec<Route>,
    pub(super) settings: Settings,
    pub(super) hooks: Arc<Hooks>,
    pub(super) outbox: Option<Arc<Origin>>,
    pub(super) group: Option<RelayGroup>,
}

impl Blueprint {
    /// Whether it has one publisher without a name, which may be the destination of any branch.
    pub(super) fn is_single(&self) -> bool {
        self.routes.is_empty()
    }

    fn is_routed(&self, name: &str) -> bool {
        self.routes.iter().flat_map(|route| &route.to).any(|to| to == name)
    }

    fn served(&self) -> impl Iterator<Item = &Destination> {
        self.destinations.iter().filter(|destination| destination.publisher.is_some())
    }

    /// The destinations that the settings give a branch.
    pub(super) fn required_branches(&self) -> BTreeSet<String> {
        let listed = self.routes.iter().filter(|route| route.to.len() > 1).flat_map(|route| &route.to);
        let declared = self.destinations.iter().filter(|it| it.has_branch && self.is_routed(&it.name));
        listed.chain(declared.map(|destination| &destination.name)).cloned().collect()
    }

    /// The only part of a relay that uses no branch. It ends if the outbox's branches are not those of `marked`.
    pub(super) fn direct(&self, marked: BTreeSet<String>) -> Arc<Shared> {
        let is_used = |it: &&Destination| self.is_routed(&it.name);
        let mut destinations: Vec<_> = self.served().filter(is_used).cloned().collect();
        if destinations.is_empty() {
            destinations.extend(self.served().cloned());
        }
        let routing = Routing::new(&self.routes, &destinations, |route| &route.to[0]);
        self.part(self.store.clone(), destinations, routing, self.group.clone(), Role::outbox(marked, None))
    }

    /// Checks the branches, puts the required ones into use, and returns the parts. The first is that of the outbox.
    pub(super) async fn parts(&self) -> Result<Vec<Arc<Shared>>, Error> {
        let mut marked = marked(&self.store.paused().await?);
        let Some(source) = self.store.fan_out().map(FanOutSupport::store) else {
            let text = "the outbox has branches, but the relay's store does not forward `Store::fan_out`";
            return if marked.is_empty() {
                Ok(vec![self.direct(marked)])
            } else {
                Err(Error::invalid_input(text))
            };
        };
        let required = self.required_branches();
        let has_branch = |name: &String| marked.contains(name) || required.contains(name);
        let served: Vec<_> = self.served().filter(|it| has_branch(&it.name)).cloned().collect();
        if served.is_empty() {
            return Ok(vec![self.direct(marked)]);
        }
        let mut branches = BTreeMap::new();
        for name in self.destinations.iter().map(|it| &it.name).filter(|name| has_branch(name)) {
            if self.is_routed(name) || served.iter().any(|it| it.name == *name) {
                Branches::new(source.clone()).check(name).await?;
                branches.insert(name.clone(), source.branch(name)?);
            }
        }
        // This comes last, because running relays then switch to the branches.
        for name in &(&required - &marked) {
            source.register(&[name.clone(), marker(name)]).await?;
            source.set_paused(&marker(name), true).await.map_err(retry_registration)?;
            marked.insert(name.clone());
        }
        let group = self.group.clone().unwrap_or_default();
        let mut parts = vec![self.copying(source, marked, &branches, &group)];
        for destination in served {
            let (store, role) = (branches[&destination.name].store.clone(), Role::Branch(self.store.clone()));
            parts.push(self.part(store, vec![destination], Routing::default(), Some(group.clone()), role));
        }
        Ok(parts)
    }

    /// The part that publishes to the destinations without a branch, and moves the other messages into theirs.
    fn copying(
        &self,
        source: Arc<dyn Branching>,
        marked: BTreeSet<String>,
        branches: &BTreeMap<String, Branch>,
        group: &RelayGroup,
    ) -> Arc<Shared> {
        let is_direct = |it: &&Destination| self.is_routed(&it.name) && !marked.contains(&it.name);
        let mut destinations: Vec<_> = self.served().filter(is_direct).cloned().collect();
        let copier = Destination::new(COPIER, Copier::new(source, self.routes.clone(), branches.clone()))
            .max_in_flight(COPIES_IN_FLIGHT)
            .publish_timeout(COPY_TIMEOUT)
            .retry(RetryPolicy::default().unlimited_attempts());
        destinations.push(copier);
        let routing = Routing::new(&self.routes, &destinations, |route| {
            if marked.contains(&route.to[0]) { COPIER } else { &route.to[0] }
        });
        let role = Role::outbox(marked, Some(destinations.len() - 1));
        self.part(self.store.clone(), destinations, routing, Some(group.clone()), role)
    }

    fn part(
        &self,
        store: Arc<dyn Store>,
        destinations: Vec<Destination>,
        routing: Routing,
        group: Option<RelayGroup>,
        role: Role,
    ) -> Arc<Shared> {
        let (settings, outbox) = (self.settings.clone(), self.outbox.clone());
        let (destinations, publishers) =
            destinations.into_iter().filter_map(|one| one.resolve(&settings)).unzip();
        let config = Config { settings, destinations, routing, outbox, member: Member::new(group) };
        Arc::new(Shared::new(config, store, publishers, self.hooks.clone(), role))
    }

    /// Describes the branches of destinations that this relay does not know, if they are in its way or hold messages.
    pub(super) async fn unknown_branches(&self) -> Result<Vec<String>, Error> {
        let Some(source) = self.store.fan_out().map(FanOutSupport::store) else { return Ok(Vec::new()) };
        let mut unknown = marked(&source.paused().await?);
        unknown.retain(|name| self.destinations.iter().all(|it| it.name != *name));
        if self.is_single() && !unknown.is_empty() {
            let relays = source.relays().await?;
            let fills = |relay: &&RelayInfo| {
                relay.lease_left.is_some() && relay.destinations.iter().any(|name| name == COPIER)
            };
            if let Some(RelayInfo { name, .. }) = relays.iter().find(fills) {
                let text = format!(
                    "the relay {name} uses branches; give this relay the same routes, or stop that one"
                );
                return Ok(vec![text]);
            }
        }
        let mut problems = Vec::new();
        for name in unknown {
            let branch = source.branch(&name)?;
            let (messages, command) = match branch.admin.stats(Some(1)).await {
                Ok(stats) if stats.ready.count + stats.waiting.count > 0 => ("pending", "cancel"),
                Ok(stats) if stats.dead.count > 0 && self.settings.on_dead == DeadPolicy::Park => {
                    ("dead", "discard")
                }
                Ok(_) => continue,
                Err(error) if self.is_single() => return Err(branch.explain(&error)),
                Err(error) => {
                    problems.push(branch.explain(&error).to_string());
                    continue;
                }
            };
            problems.push(format!(
                "the branch of {name} has {messages} messages, and this relay has no destination of that name; define it \
                 with `branch = true` to deliver them, or run `posthaste {command} --destination {name}`"
            ));
        }
        Ok(problems)
    }
}

/// A name stays unknown if another relay has taken its number at the same moment.
fn retry_registration(error: Error) -> Error {
    match error.kind() {
        ErrorKind::InvalidInput => {
            Error::new(ErrorKind::Conflict, "another relay is registering a destination")
        }
        _ => error,
    }
}
