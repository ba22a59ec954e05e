//! Who holds which lane, for which destination, and until when.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use mysql_async::Row;
use posthaste::dialect::{encode_report, missing_rows, shares};
use posthaste::{
    DEFAULT_DESTINATION, Error, Hold, Lane, LaneLease, LeaseRequest, Leases, RelayId, RelayReport,
};

use crate::connection::session::{Purpose, Session, first, get, get_uuid, missing_result};
use crate::error::{DEADLOCK, Failure, LOCK_NOT_AVAILABLE, OUT_OF_RANGE};
use crate::schema::migrate::check_version;
use crate::schema::relay_health::{has_reports, live_relays};
use crate::store::handle::{Inner, MAX_ATTEMPTS};
use crate::table::value::{Literal, bytes, int, lane, list, micros, null, text, uuid};

const UNKNOWN_COLUMN: u16 = 1054;
const OPERATION: &str = "renewing the lease";
/// The most characters of a relay's name that are kept.
const MAX_NAME_CHARS: usize = 1_000;

/// Lanes, by the destination that they are held for.
type Lanes = BTreeMap<String, BTreeSet<Lane>>;

/// What is known before a renewal.
struct LeaseState {
    /// What the relay holds.
    own: Lanes,
    /// The ids of the relays whose lease goes on, this one included.
    live: Literal,
    /// For each destination, how many lanes the relay should hold.
    shares: Vec<usize>,
    total: usize,
    /// How many rows each lane has.
    rows: usize,
    /// Whether the relay table has the column for reports.
    has_reports: bool,
}

/// What is held after lanes were taken.
struct Acquired {
    held: Vec<Row>,
    /// The rows whose owner's lease ran out.
    expired: Lanes,
}

impl Acquired {
    fn is_from_expired(&self, lane: Lane, name: &str) -> bool {
        let mut rows = self.expired.iter().filter(|(_, lanes)| lanes.contains(&lane));
        rows.any(|(other, _)| other == name || [other, name].contains(&DEFAULT_DESTINATION))
    }
}

impl Inner {
    /// Renews the lease, and takes free lanes: two transactions, each of one round trip, so that no lock of theirs waits for
    /// this process. Before each go reads that lock nothing.
    pub(crate) async fn lease(
        &self,
        request: &LeaseRequest,
        report: Option<&RelayReport>,
    ) -> Result<Leases, Error> {
        self.may_share_lanes.fetch_or(request.destinations != [DEFAULT_DESTINATION], Ordering::Relaxed);
        let limit = self.limit().min((request.duration / 2).max(Duration::from_millis(100)));
        let mut attempts = 0;
        loop {
            attempts += 1;
            let session = self.connections.session(Purpose::Lease, limit).await;
            let mut session = session.map_err(|failure| self.error(OPERATION, failure))?;
            let leased = self.renew(&mut session, request, report).await;
            match session.finish(leased).await {
                Err(failure) if failure.code() == Some(DEADLOCK) && attempts < MAX_ATTEMPTS => {}
                // The column for reports may have been dropped just now.
                Err(failure) if failure.code() == Some(UNKNOWN_COLUMN) && attempts == 1 => {}
                leased => return leased.map_err(|failure| self.error(OPERATION, failure)),
            }
        }
    }

    async fn renew(
        &self,
        session: &mut Session,
        request: &LeaseRequest,
        report: Option<&RelayReport>,
    ) -> Result<Leases, Failure> {
        session.require_primary();
        if session.is_new() {
            self.check_table(session).await?;
        }
        if self.lane_count.load(Ordering::Relaxed) == 0 {
            self.load_lane_count(session).await?;
        }
        let state = self.load_state(session, request, report).await?;
        let relay_id = ("relay", uuid(request.relay.0));
        let name: String = request.name.chars().take(MAX_NAME_CHARS).collect();
        let json = report.and_then(|report| encode_report(report, request.duration));
        let renew = if state.has_reports { &self.sql.renew_with_report } else { &self.sql.renew };
        let renew = renew.bind(&[
            ("report", json.map_or_else(null, |json| bytes(json.as_bytes()))),
            relay_id.clone(),
            ("name", text(&name)),
            ("duration", int(micros(request.duration))),
            ("destinations", bytes(request.destinations.join(",").as_bytes())),
            ("unrouted", int(i64::try_from(request.unrouted).unwrap_or(i64::MAX))),
        ]);
        let give_back = self.sql.release_lanes.bind(&[
            relay_id.clone(),
            ("assignments", lane_condition(&lanes_to_release(request, &state.own))),
        ]);
        let held = self.sql.lock_owned_lanes.bind(&[relay_id, ("assignments", lane_condition(&state.own))]);
        let held =
            session.rows_at(&format!("START TRANSACTION;{renew};{give_back};{held};COMMIT"), 3).await?;
        let wanted = self.free(session, request, &state, &decode_lanes(&held)?).await?;
        let acquired = if wanted.is_empty() { None } else { self.take(session, request, &wanted).await? };
        let acquired = acquired.unwrap_or(Acquired { held, expired: Lanes::new() });
        let mut lanes = Vec::with_capacity(acquired.held.len());
        for row in &acquired.held {
            let (lane, name) = (lane(get(row, "lane")?), get::<String>(row, "destination")?);
            if let Some(destination) = request.destinations.iter().position(|it| *it == name) {
                let is_new = wanted.get(&name).is_some_and(|lanes| lanes.contains(&lane));
                let from_expired = is_new && acquired.is_from_expired(lane, &name);
                lanes.push(LaneLease { lane, destination, token: get(row, "token")?, from_expired });
            }
        }
        Ok(Leases { lanes, shares: state.shares, total: state.total })
    }

    /// Looks at what a renewal has to know, and notes destinations that no relay served before.
    async fn load_state(
        &self,
        session: &mut Session,
        request: &LeaseRequest,
        report: Option<&RelayReport>,
    ) -> Result<LeaseState, Failure> {
        let own = self.sql.owned_lanes.bind(&[("relay", uuid(request.relay.0))]);
        let names = list(request.destinations.iter().map(|name| bytes(name.as_bytes())));
        let names = self.sql.registered_destinations.bind(&[("names", names)]);
        let (counts, live) = (self.sql.lane_counts.text(), self.sql.live_relays.text());
        let check = self.sql.check_lanes.bind(&[("count", int(self.lane_count.load(Ordering::Relaxed)))]);
        let mut results = session.query(&format!("{counts};{own};{live};{names};{check}")).await?.into_iter();
        let mut next = || results.next().map(|result| result.rows).unwrap_or_default();
        let (counts, own, live, names) = (next(), decode_lanes(&next())?, next(), next());
        let missing = || missing_rows(&self.table.to_string());
        check_version(Some(first::<Option<i64>>(&counts, "version")?.ok_or_else(missing)?))?;
        if first(&next(), "missing")? {
            // The table may have been recreated with fewer lanes.
            self.lane_count.store(0, Ordering::Relaxed);
            return Err(missing().into());
        }
        let names: BTreeSet<String> =
            names.iter().map(|row| get(row, "name")).collect::<Result<_, Failure>>()?;
        let new: BTreeSet<_> = request.destinations.iter().filter(|name| !names.contains(*name)).collect();
        if !new.is_empty() {
            let register = new
                .iter()
                .map(|name| self.sql.register_destination.bind(&[("name", bytes(name.as_bytes()))]) + ";");
            let names = list(new.iter().map(|name| bytes(name.as_bytes())));
            let (register, create) =
                (register.collect::<String>(), self.sql.create_lane_rows.bind(&[("names", names)]));
            session.query(&format!("START TRANSACTION;{register}{create};COMMIT")).await?;
        }
        let ids = live.iter().filter_map(|row| get_uuid(row, "id").ok()).chain([request.relay.0]);
        let (total, has_reports) = (first(&counts, "total")?, has_reports(&live));
        let shares = shares(request, report.filter(|_| has_reports), total, &live_relays(&live)?);
        Ok(LeaseState {
            own,
            live: list(ids.map(uuid)),
            shares,
            total,
            rows: first(&counts, "rows_of_lane")?,
            has_reports,
        })
    }

    /// The lanes to take: for each destination as many as its share has room for, of those that seem to be free.
    async fn free(
        &self,
        session: &mut Session,
        request: &LeaseRequest,
        state: &LeaseState,
        held: &Lanes,
    ) -> Result<Lanes, Failure> {
        let capacity =
            |(name, share): (&String, &usize)| share.saturating_sub(held.get(name).map_or(0, BTreeSet::len));
        let capacity: Vec<_> = request.destinations.iter().zip(&state.shares).map(capacity).collect();
        if capacity.iter().all(|capacity| *capacity == 0) {
            return Ok(Lanes::new());
        }
        let free = self.sql.free_lanes.bind(&[("live", state.live.clone())]);
        let free = decode_lanes(&session.rows(&free).await?)?;
        let rows = |lane: &Lane| free.values().filter(|lanes| lanes.contains(lane)).count();
        let mut wanted = Lanes::new();
        for (destination, (name, capacity)) in request.destinations.iter().zip(capacity).enumerate() {
            let is_free = |lane: &&Lane| {
                let all_rows_free = name != DEFAULT_DESTINATION || rows(lane) >= state.rows;
                let is_released = request.give_back.contains(&Hold { lane: **lane, destination });
                all_rows_free
                    && !is_released
                    && free.get(DEFAULT_DESTINATION).is_some_and(|lanes| lanes.contains(lane))
            };
            let lanes: BTreeSet<_> =
                free.get(name).into_iter().flatten().filter(is_free).take(capacity).copied().collect();
            if !lanes.is_empty() {
                wanted.insert(name.clone(), lanes);
            }
        }
        Ok(wanted)
    }

    /// Takes lanes. `None`: one of them is not free after all, or somebody else is at it, so none was taken.
    async fn take(
        &self,
        session: &mut Session,
        request: &LeaseRequest,
        wanted: &Lanes,
    ) -> Result<Option<Acquired>, Failure> {
        let lanes: BTreeSet<_> = wanted.values().flatten().copied().collect();
        let conflicting = if wanted.contains_key(DEFAULT_DESTINATION) {
            Literal::raw(format!("lane IN ({})", lane_list(&lanes).as_sql()))
        } else {
            let default_rows = (DEFAULT_DESTINATION.to_owned(), lanes);
            lane_condition(&wanted.clone().into_iter().chain([default_rows]).collect())
        };
        let values = [
            ("relay", uuid(request.relay.0)),
            ("conflicting", conflicting),
            ("wanted", lane_condition(wanted)),
        ];
        let sql = [
            &self.sql.lock_free_lanes,
            &self.sql.assert_still_free,
            &self.sql.acquire_lanes,
            &self.sql.lane_tokens,
        ];
        let sql = sql.map(|statement| statement.bind(&values)).join(";");
        let mut results = match session.query(&format!("START TRANSACTION;{sql};COMMIT")).await {
            Ok(results) => results,
            Err(failure)
                if failure
                    .code()
                    .is_some_and(|code| code == OUT_OF_RANGE || LOCK_NOT_AVAILABLE.contains(&code)) =>
            {
                session.query("ROLLBACK").await?;
                return Ok(None);
            }
            Err(failure) => return Err(failure),
        };
        if results.len() < 5 {
            return Err(missing_result());
        }
        let held = results.swap_remove(4).rows;
        let mut expired = results.swap_remove(1).rows;
        expired.retain(|row| row.get("expired").unwrap_or(false));
        Ok(Some(Acquired { held, expired: decode_lanes(&expired)? }))
    }

    /// Gives everything back.
    pub(crate) async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        let operation = "releasing lanes";
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut session = self.session(Purpose::Lease, operation).await?;
            let left = self.leave_in(&mut session, relay).await;
            match session.finish(left).await {
                Err(failure) if failure.code() == Some(DEADLOCK) && attempts < MAX_ATTEMPTS => {}
                left => return left.map_err(|failure| self.error(operation, failure)),
            }
        }
    }

    async fn leave_in(&self, session: &mut Session, relay: RelayId) -> Result<(), Failure> {
        let relay_id = ("relay", uuid(relay.0));
        let own = self.sql.owned_lanes.bind(std::slice::from_ref(&relay_id));
        let own = decode_lanes(&session.rows(&own).await?)?;
        let leave_lanes =
            self.sql.release_all_lanes.bind(&[relay_id.clone(), ("assignments", lane_condition(&own))]);
        let leave_relay = self.sql.delete_relay.bind(&[relay_id]);
        session.query(&format!("START TRANSACTION;{leave_relay};{leave_lanes};COMMIT")).await?;
        Ok(())
    }

    /// The names of the destinations that are paused. It shares the connection of leases, which nothing holds up for long.
    pub(crate) async fn paused(&self) -> Result<Vec<String>, Error> {
        let operation = "reading paused destinations";
        let rows = self.run(Purpose::Lease, operation, &self.sql.paused_destinations.text()).await?;
        let names = rows.iter().map(|row| get(row, "name")).collect::<Result<_, _>>();
        names.map_err(|failure| self.error(operation, failure))
    }
}

/// What of its own a relay gives back.
fn lanes_to_release(request: &LeaseRequest, own: &Lanes) -> Lanes {
    let mut lanes = Lanes::new();
    for hold in &request.give_back {
        if let Some(name) = request.destinations.get(hold.destination)
            && own.get(name).is_some_and(|lanes| lanes.contains(&hold.lane))
        {
            lanes.entry(name.clone()).or_default().insert(hold.lane);
        }
    }
    lanes
}

fn decode_lanes(rows: &[Row]) -> Result<Lanes, Failure> {
    let mut lanes = Lanes::new();
    for row in rows {
        lanes.entry(get(row, "destination")?).or_default().insert(lane(get(row, "lane")?));
    }
    Ok(lanes)
}

/// The condition that a row of the table of lanes is one of these: by the whole primary key, so that no other is locked.
fn lane_condition(lanes: &Lanes) -> Literal {
    let condition = |(name, lanes): (&String, &BTreeSet<Lane>)| {
        format!(
            "(lane IN ({}) AND destination = {})",
            lane_list(lanes).as_sql(),
            bytes(name.as_bytes()).as_sql()
        )
    };
    let conditions: Vec<_> = lanes.iter().map(condition).collect();
    Literal::raw(if conditions.is_empty() { "FALSE".to_owned() } else { conditions.join(" OR ") })
}

fn lane_list(lanes: &BTreeSet<Lane>) -> Literal {
    list(lanes.iter().map(|lane| int(lane.0)))
}
