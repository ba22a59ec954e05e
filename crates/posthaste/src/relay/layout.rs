//! Reads the state of an outbox's branches, puts the required ones into use, and chooses the parts of a relay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::blueprint::Blueprint;
use super::destination::Destination;
use super::driver::Shared;
use super::premise::Premise;
use super::single::Single;
use super::snapshot::Wait;
use crate::admin::Stats;
use crate::branching::{Branch, Branching};
use crate::error::Error;
use crate::fan_out::{AddressHash, Branches, Directory, marked, marker, record};
use crate::health::StoredReport;
use crate::internal::backend;
use crate::support::FanOutSupport;

/// What a relay does next.
pub(super) enum Layout {
    /// It runs these parts, of which the outbox's is the first.
    Parts(Vec<Arc<Shared>>),
    Wait(Wait),
}

pub(super) async fn choose(blueprint: &Blueprint) -> Result<Layout, Error> {
    let peers = blueprint.store.live_reports().await?;
    let setup = blueprint.setup();
    setup.check_sinks(&peers)?;
    if let Some(rival) = setup.rivals(&peers).next() {
        return wait_for(blueprint, rival.display_name()).await;
    }

    let marked = marked(&blueprint.store.paused().await?);
    if marked.is_empty() && blueprint.required_branches().is_empty() {
        return Ok(Layout::Parts(vec![blueprint.direct(Premise::default())]));
    }
    let Some(source) = blueprint.store.fan_out().map(FanOutSupport::store) else {
        let text = "the outbox has branches, but the relay's store does not forward `Store::fan_out`";
        return Err(Error::invalid_input(text));
    };

    let stats = source.stats(Some(1)).await?;
    if blueprint.is_single() {
        without_routes(blueprint, source, marked, stats, &peers).await
    } else {
        with_routes(blueprint, source, marked, Directory::new(&stats)).await.map(Layout::Parts)
    }
}

/// Waits for a live relay. A waiting relay renews no lease, so it must shorten that of a dead relay itself if the database's
/// clock has stepped back.
async fn wait_for(blueprint: &Blueprint, relay: &str) -> Result<Layout, Error> {
    if let Some(backend) = backend::of_store(&*blueprint.store) {
        backend.shorten_leases(blueprint.settings.lease).await?;
    }
    Ok(Layout::Wait(Wait::ForRelay(relay.to_owned())))
}

async fn with_routes(
    blueprint: &Blueprint,
    source: Arc<dyn Branching>,
    marked: BTreeSet<String>,
    mut directory: Directory,
) -> Result<Vec<Arc<Shared>>, Error> {
    let in_use = &marked | &blueprint.required_branches();
    let serves_branch = blueprint.served().any(|destination| in_use.contains(&destination.name));
    if !serves_branch {
        record_addresses(blueprint, &*source, &mut directory).await?;
        return Ok(vec![blueprint.direct(Premise::new(marked, None))]);
    }

    let branches = open_branches(blueprint, &source, &in_use).await?;
    record_addresses(blueprint, &*source, &mut directory).await?;
    // This comes last, because running relays then switch to the branches.
    for name in in_use.difference(&marked) {
        record(&*source, name, &marker(name), true).await?;
    }
    Ok(blueprint.fanned_out(source, &branches, &directory, Premise::new(in_use, None)))
}

async fn without_routes(
    blueprint: &Blueprint,
    source: Arc<dyn Branching>,
    marked: BTreeSet<String>,
    stats: Stats,
    peers: &[StoredReport],
) -> Result<Layout, Error> {
    let directory = Directory::new(&stats);
    let address = blueprint.served().find_map(Destination::address);
    let identity = directory.identify(address.as_deref(), blueprint.publisher_name.as_deref())?;
    let single = Single::new(source.clone(), identity, &marked, &blueprint.settings);
    let mut relays = stats.relays;
    blueprint.setup().remove_yielding(&mut relays, peers);

    single.check_rivals(&relays).await?;
    if let Some(blocker) = single.blocker(&relays) {
        return wait_for(blueprint, blocker.display_name()).await;
    }
    if let Some(obstacle) = single.obstacle().await? {
        let reason = match &blueprint.publisher_name {
            Some(name) => format!("the outbox has no destination named {name}; {obstacle}"),
            None => obstacle,
        };
        return Ok(Layout::Wait(Wait::ForOperator(reason)));
    }

    let named = single.own_branch().map(|name| blueprint.routed_to(name));
    let premise = Premise::new(marked, Some(single));
    let Some(named) = named else { return Ok(Layout::Parts(vec![blueprint.direct(premise)])) };
    // Only the name shows whether another relay without routes serves the same destination.
    if let Some(rival) = named.setup().rivals(peers).next() {
        return wait_for(blueprint, rival.display_name()).await;
    }
    let branches = open_branches(&named, &source, premise.marked()).await?;
    Ok(Layout::Parts(named.fanned_out(source, &branches, &directory, premise)))
}

/// Checks and opens the branches that the relay fills or publishes.
async fn open_branches(
    blueprint: &Blueprint,
    source: &Arc<dyn Branching>,
    in_use: &BTreeSet<String>,
) -> Result<BTreeMap<String, Branch>, Error> {
    let mut branches = BTreeMap::new();
    for Destination { name, publisher, .. } in &blueprint.destinations {
        if in_use.contains(name) && (publisher.is_some() || blueprint.is_routed(name)) {
            Branches::new(source.clone()).check(name).await?;
            branches.insert(name.clone(), source.branch(name)?);
        }
    }
    Ok(branches)
}

/// Records the addresses of the served destinations, so that a relay without routes can recognize its own.
async fn record_addresses(
    blueprint: &Blueprint,
    source: &dyn Branching,
    directory: &mut Directory,
) -> Result<(), Error> {
    for destination in blueprint.served() {
        let Some(hash) = destination.address().as_deref().map(AddressHash::of) else { continue };
        if directory.insert(&destination.name, hash) {
            record(source, &destination.name, &hash.entry(&destination.name), false).await?;
        }
    }
    Ok(())
}
