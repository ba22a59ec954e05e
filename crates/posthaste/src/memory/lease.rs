//! Relays, destinations and lane assignments.

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::table::{Assignment, Destination, Relay, Table, deadline};
use crate::health::{RelayReport, StoredReport};
use crate::record::Lane;
use crate::store::{DEFAULT_DESTINATION, Hold, LaneLease, LeaseRequest, Leases, RelayId};

/// The size of each destination's range of fencing tokens.
const TOKENS_PER_DESTINATION: i64 = 1 << 48;

impl Table {
    pub(super) fn lease(
        &mut self,
        request: &LeaseRequest,
        report: Option<&RelayReport>,
        now: SystemTime,
    ) -> Leases {
        let renewed = Relay {
            name: request.name.clone(),
            leased_until: deadline(now, request.duration),
            destinations: request.destinations.clone(),
            unrouted: request.unrouted,
            report: report.map(|report| (report.clone(), now)),
        };
        self.relays.insert(request.relay, renewed);
        for hold in &request.give_back {
            if let Some(name) = request.destinations.get(hold.destination) {
                self.release(hold.lane, name, request.relay);
            }
        }
        let (mut lanes, mut shares) = (Vec::new(), Vec::new());
        for (destination, name) in request.destinations.iter().enumerate() {
            self.register_destination(name);
            let share = self.share(request.relay, report.unwrap_or(&RelayReport::default()), name, now);
            let is_free = |lane| !request.give_back.contains(&Hold { lane, destination });
            let from_expired = self.acquire_free_lanes(request.relay, name, share, is_free, now);
            let held = (0..).map(Lane).zip(&self.lanes).filter_map(|(lane, row)| {
                let held = row.holds.get(name).filter(|held| held.owner == Some(request.relay))?;
                let from_expired = from_expired.contains(&lane);
                Some(LaneLease { lane, destination, token: held.token, from_expired })
            });
            lanes.extend(held);
            shares.push(share);
        }
        Leases { lanes, shares, total: self.lanes.len() }
    }

    fn release(&mut self, lane: Lane, destination: &str, relay: RelayId) {
        let row = self.lanes.get_mut(usize::from(lane.0));
        if let Some(held) = row.and_then(|row| row.holds.get_mut(destination))
            && held.owner == Some(relay)
        {
            held.change_owner(None);
        }
    }

    /// Registers a destination unless it is known.
    fn register_destination(&mut self, destination: &str) {
        if !self.destinations.contains_key(destination) {
            let first_token = i64::try_from(self.destinations.len())
                .unwrap_or(i64::MAX)
                .saturating_mul(TOKENS_PER_DESTINATION);
            self.destinations.insert(destination.to_owned(), Destination { first_token, paused_at: None });
        }
    }

    fn share(&self, me: RelayId, report: &RelayReport, destination: &str, now: SystemTime) -> usize {
        let others = self.relays.iter().filter(|(id, relay)| **id != me && relay.leased_until > now);
        let others = others
            .map(|(_, relay)| (&relay.destinations[..], relay.report.as_ref().map(|(report, _)| report)));
        report.share(destination, self.lanes.len(), others)
    }

    pub(super) fn relay_reports(&self, now: SystemTime) -> Vec<StoredReport> {
        let stored = |(id, relay): (&RelayId, &Relay)| {
            let (report, at) = relay.report.clone().filter(|_| relay.leased_until > now)?;
            let age = now.duration_since(at).unwrap_or_default();
            Some(StoredReport::new(id.to_string(), relay.name.clone(), age, report))
        };
        self.relays.iter().filter_map(stored).collect()
    }

    /// Acquires free lanes up to the relay's share. Returns those taken from a relay whose lease expired.
    fn acquire_free_lanes(
        &mut self,
        me: RelayId,
        destination: &str,
        share: usize,
        is_free: impl Fn(Lane) -> bool,
        now: SystemTime,
    ) -> BTreeSet<Lane> {
        let first_token = self.destinations[destination].first_token;
        let (mut from_expired, live) = (BTreeSet::new(), self.live_ids(now));
        let mut held = self.count_held(|owner| owner == me, Some(destination));
        for (lane, row) in (0..).map(Lane).zip(&mut self.lanes) {
            let holds = row.holds.iter_mut().filter(|(name, _)| conflicts(name, destination));
            let mut conflicting: Vec<_> =
                holds.map(|(_, held)| held).filter(|held| held.owner.is_some()).collect();
            let is_held =
                conflicting.iter().any(|held| held.owner.is_some_and(|owner| live.contains(&owner)));
            if held >= share || is_held || !is_free(lane) {
                continue;
            }
            if !conflicting.is_empty() {
                from_expired.insert(lane);
            }
            conflicting.iter_mut().for_each(|held| held.change_owner(None));
            let entry = row.holds.entry(destination.to_owned());
            entry.or_insert(Assignment { owner: None, token: first_token }).change_owner(Some(me));
            held += 1;
        }
        from_expired
    }

    fn live_ids(&self, now: SystemTime) -> BTreeSet<RelayId> {
        self.relays.iter().filter(|(_, relay)| relay.leased_until > now).map(|(id, _)| *id).collect()
    }

    pub(super) fn leave(&mut self, relay: RelayId) {
        let holds = self.lanes.iter_mut().flat_map(|row| row.holds.values_mut());
        holds.filter(|held| held.owner == Some(relay)).for_each(|held| held.change_owner(None));
        if self.maintenance_lease.is_some_and(|(holder, _)| holder == relay) {
            self.maintenance_lease = None;
        }
        self.relays.remove(&relay);
    }
}

/// Whether an assignment for one destination excludes one for another on the same lane.
fn conflicts(held: &str, wanted: &str) -> bool {
    held == wanted || [held, wanted].contains(&DEFAULT_DESTINATION)
}
