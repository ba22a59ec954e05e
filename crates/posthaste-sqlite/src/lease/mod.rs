//! The leases on the lane: renew, take, give back, leave.

use std::collections::BTreeMap;

use posthaste::dialect::{encode_report, shares};
use posthaste::{
    DEFAULT_DESTINATION, Error, Hold, Lane, LaneLease, LeaseRequest, Leases, RelayId, RelayReport,
};
use rusqlite::params;

use crate::database::{Database, Step};
use crate::health;

/// The only lane there is.
pub(crate) const LANE: Lane = Lane(0);
/// The lane that stands for the upkeep.
pub(crate) const UPKEEP: i64 = -1;

/// The lane as it is held for a destination.
struct Held {
    owner: Option<String>,
    token: i64,
    is_live: bool,
}

/// Renews the relay's lease, and takes the lane for each destination for which it is free.
pub(crate) fn lease(
    database: &mut Database,
    request: &LeaseRequest,
    report: Option<&RelayReport>,
) -> Result<Leases, Error> {
    database.write("renewing the lease", |step| {
        let relay = request.relay.to_string();
        let until = step.now.plus(request.duration);
        let destinations = format!(",{},", request.destinations.join(","));
        let unrouted = i64::try_from(request.unrouted).unwrap_or(i64::MAX);
        let values = params![relay, request.name, until, step.now.millis, destinations, unrouted];
        step.execute(&step.sql.lease_renew, values)?;
        let has_reports = health::has_column(step.connection(), step.sql)?;
        if has_reports {
            let json = report.and_then(|report| encode_report(report, request.duration));
            step.execute(&step.sql.lease_report, params![relay, json])?;
        }
        let shares = shares(request, report.filter(|_| has_reports), 1, &health::live_relays(step)?);
        // This row holds the revision, whichever destinations are served.
        step.execute(&step.sql.lane_restore, params![LANE.0, DEFAULT_DESTINATION, step.now.millis])?;
        for name in &request.destinations {
            step.execute(&step.sql.destination_note, [name])?;
            step.execute(&step.sql.lane_restore, params![LANE.0, name, step.now.millis])?;
        }
        let mut holds = holds(step)?;
        let mut lanes = Vec::new();
        for (destination, name) in request.destinations.iter().enumerate() {
            let is_mine = holds.get(name).is_some_and(|held| held.owner.as_ref() == Some(&relay));
            let gives_back = request.give_back.contains(&Hold { lane: LANE, destination });
            let from_expired = match (is_mine, gives_back) {
                (true, true) => {
                    change_owner(step, &mut holds, name, None)?;
                    None
                }
                (true, false) => Some(false),
                (false, false) if shares[destination] > 0 => take(step, &mut holds, name, &relay)?,
                (false, _) => None,
            };
            let lease = |held: &Held| {
                let from_expired = from_expired?;
                Some(LaneLease { lane: LANE, destination, token: held.token, from_expired })
            };
            lanes.extend(holds.get(name).and_then(lease));
        }
        Ok(Leases { lanes, shares, total: 1 })
    })
}

/// Gives everything back, and forgets the relay.
pub(crate) fn leave(database: &mut Database, relay: RelayId) -> Result<(), Error> {
    let relay = relay.to_string();
    database.write("releasing lanes", |step| {
        step.execute(&step.sql.leave_lanes, [&relay])?;
        step.execute(&step.sql.leave_relay, [&relay]).map(drop)
    })
}

/// Whether the relay still holds a lane under a token.
pub(crate) fn is_held(step: &Step<'_>, relay: &str, lane: Lane, token: i64) -> rusqlite::Result<bool> {
    step.prepare(&step.sql.fence)?.exists(params![lane.0, relay, token])
}

/// Who holds the lane, by destination.
fn holds(step: &Step<'_>) -> rusqlite::Result<BTreeMap<String, Held>> {
    let mut statement = step.prepare(&step.sql.lane_holds)?;
    let holds = statement.query_map([], |row| {
        let leased_until: Option<i64> = row.get(3)?;
        let is_live = leased_until.is_some_and(|until| until > step.now.millis);
        Ok((row.get(0)?, Held { owner: row.get(1)?, token: row.get(2)?, is_live }))
    })?;
    holds.collect()
}

/// Takes the lane for a destination if nobody has it, or whoever has it let its lease run out. Returns whether somebody
/// did; `None`: it is not free.
fn take(
    step: &Step<'_>,
    holds: &mut BTreeMap<String, Held>,
    destination: &str,
    relay: &str,
) -> rusqlite::Result<Option<bool>> {
    let is_in_the_way =
        |held: &str| held == destination || [held, destination].contains(&DEFAULT_DESTINATION);
    let in_the_way = holds.iter().filter(|(name, held)| is_in_the_way(name) && held.owner.is_some());
    if in_the_way.clone().any(|(_, held)| held.is_live) {
        return Ok(None);
    }
    let expired: Vec<_> = in_the_way.map(|(name, _)| name.clone()).collect();
    for name in &expired {
        change_owner(step, holds, name, None)?;
    }
    change_owner(step, holds, destination, Some(relay))?;
    Ok(Some(!expired.is_empty()))
}

fn change_owner(
    step: &Step<'_>,
    holds: &mut BTreeMap<String, Held>,
    destination: &str,
    owner: Option<&str>,
) -> rusqlite::Result<()> {
    step.execute(&step.sql.lane_take, params![destination, owner])?;
    if let Some(held) = holds.get_mut(destination) {
        held.token += 1;
        (held.owner, held.is_live) = (owner.map(str::to_owned), owner.is_some());
    }
    Ok(())
}
