//! Who holds which lane, for which destination, and until when.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use mysql_async::Row;
use posthaste::dialect::{encode_report, missing_rows, shares};
use posthaste::{
    DEFAULT_DESTINATION, Error, Hold, Lane, LaneLease, LeaseRequest, Leases, RelayId, RelayReport,
};

use crate::connection::session::{Session, Use, first, get, get_uuid, nothing_came_back};
use crate::error::{DEADLOCK, Failure, LOCKED, OUT_OF_RANGE};
use crate::schema::migrate::check_version;
use crate::schema::relay_health::{has_reports, live_relays};
use crate::store::handle::{Inner, TRIES};
use crate::table::value::{Literal, bytes, int, lane, list, micros, null, text, uuid};

const UNKNOWN_COLUMN: u16 = 1054;
const DOING: &str = "renewing the lease";
/// The most characters of a relay's name that are kept.
const MAX_NAME_CHARS: usize = 1_000;

/// Lanes, by the destination that they are held for.
type Lanes = BTreeMap<String, BTreeSet<Lane>>;

/// What is known before a renewal.
struct Known {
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
struct Taken {
    held: Vec<Row>,
    /// The rows whose owner's lease ran out.
    expired: Lanes,
}

impl Taken {
    fn is_from_expired(&self, lane: Lane, name: &str) -> bool {
        let mut rows = self.expired.iter().filter(|(_, lanes)| lanes.contains(&lane));
        rows.any(|(of, _)| of == name || [of, name].contains(&DEFAULT_DESTINATION))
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
        let mut tries = 0;
        loop {
            tries += 1;
            let session = self.connections.session(Use::Lease, limit).await;
            let mut session = session.map_err(|failure| self.error(DOING, failure))?;
            let leased = self.renew(&mut session, request, report).await;
            match session.done(leased).await {
                Err(failure) if failure.code() == Some(DEADLOCK) && tries < TRIES => {}
                // The column for reports may have been dropped just now.
                Err(failure) if failure.code() == Some(UNKNOWN_COLUMN) && tries == 1 => {}
                leased => return leased.map_err(|failure| self.error(DOING, failure)),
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
        let known = self.know(session, request, report).await?;
        let me = ("relay", uuid(request.relay.0));
        let name: String = request.name.chars().take(MAX_NAME_CHARS).collect();
        let json = report.and_then(|report| encode_report(report, request.duration));
        let renew = if known.has_reports { &self.sql.lease_report } else { &self.sql.lease_renew };
        let renew = renew.bind(&[
            ("report", json.map_or_else(null, |json| bytes(json.as_bytes()))),
            me.clone(),
            ("name", text(&name)),
            ("duration", int(micros(request.duration))),
            ("destinations", bytes(request.destinations.join(",").as_bytes())),
            ("unrouted", int(i64::try_from(request.unrouted).unwrap_or(i64::MAX))),
        ]);
        let give_back =
            self.sql.lease_give_back.bind(&[me.clone(), ("holds", among(&given_back(request, &known.own)))]);
        let held = self.sql.lease_held.bind(&[me, ("holds", among(&known.own))]);
        let held =
            session.rows_of(&format!("START TRANSACTION;{renew};{give_back};{held};COMMIT"), 3).await?;
        let wanted = self.free(session, request, &known, &lanes_of(&held)?).await?;
        let taken = if wanted.is_empty() { None } else { self.take(session, request, &wanted).await? };
        let taken = taken.unwrap_or(Taken { held, expired: Lanes::new() });
        let mut lanes = Vec::with_capacity(taken.held.len());
        for row in &taken.held {
            let (lane, name) = (lane(get(row, "lane")?), get::<String>(row, "destination")?);
            if let Some(destination) = request.destinations.iter().position(|it| *it == name) {
                let is_new = wanted.get(&name).is_some_and(|lanes| lanes.contains(&lane));
                let from_expired = is_new && taken.is_from_expired(lane, &name);
                lanes.push(LaneLease { lane, destination, token: get(row, "token")?, from_expired });
            }
        }
        Ok(Leases { lanes, shares: known.shares, total: known.total })
    }

    /// Looks at what a renewal has to know, and notes destinations that no relay served before.
    async fn know(
        &self,
        session: &mut Session,
        request: &LeaseRequest,
        report: Option<&RelayReport>,
    ) -> Result<Known, Failure> {
        let own = self.sql.lease_own.bind(&[("relay", uuid(request.relay.0))]);
        let names = list(request.destinations.iter().map(|name| bytes(name.as_bytes())));
        let names = self.sql.lease_known.bind(&[("names", names)]);
        let (look, live) = (self.sql.lease_look.text(), self.sql.lease_live.text());
        let check = self.sql.check_lanes.bind(&[("count", int(self.lane_count.load(Ordering::Relaxed)))]);
        let mut looked = session.ask(&format!("{look};{own};{live};{names};{check}")).await?.into_iter();
        let mut next = || looked.next().map(|answer| answer.rows).unwrap_or_default();
        let (look, own, live, names) = (next(), lanes_of(&next())?, next(), next());
        let missing = || missing_rows(&self.table.to_string());
        check_version(Some(first::<Option<i64>>(&look, "version")?.ok_or_else(missing)?))?;
        if first(&next(), "missing")? {
            // The table may have been recreated with fewer lanes.
            self.lane_count.store(0, Ordering::Relaxed);
            return Err(missing().into());
        }
        let names: BTreeSet<String> =
            names.iter().map(|row| get(row, "name")).collect::<Result<_, Failure>>()?;
        let new: BTreeSet<_> = request.destinations.iter().filter(|name| !names.contains(*name)).collect();
        if !new.is_empty() {
            let notes =
                new.iter().map(|name| self.sql.lease_know.bind(&[("name", bytes(name.as_bytes()))]) + ";");
            let names = list(new.iter().map(|name| bytes(name.as_bytes())));
            let (notes, make) = (notes.collect::<String>(), self.sql.lease_make.bind(&[("names", names)]));
            session.ask(&format!("START TRANSACTION;{notes}{make};COMMIT")).await?;
        }
        let ids = live.iter().filter_map(|row| get_uuid(row, "id").ok()).chain([request.relay.0]);
        let (total, has_reports) = (first(&look, "total")?, has_reports(&live));
        let shares = shares(request, report.filter(|_| has_reports), total, &live_relays(&live)?);
        Ok(Known {
            own,
            live: list(ids.map(uuid)),
            shares,
            total,
            rows: first(&look, "rows_of_lane")?,
            has_reports,
        })
    }

    /// The lanes to take: for each destination as many as its share has room for, of those that seem to be free.
    async fn free(
        &self,
        session: &mut Session,
        request: &LeaseRequest,
        known: &Known,
        held: &Lanes,
    ) -> Result<Lanes, Failure> {
        let room =
            |(name, share): (&String, &usize)| share.saturating_sub(held.get(name).map_or(0, BTreeSet::len));
        let room: Vec<_> = request.destinations.iter().zip(&known.shares).map(room).collect();
        if room.iter().all(|room| *room == 0) {
            return Ok(Lanes::new());
        }
        let free = self.sql.lease_free.bind(&[("live", known.live.clone())]);
        let free = lanes_of(&session.rows(&free).await?)?;
        let rows = |lane: &Lane| free.values().filter(|lanes| lanes.contains(lane)).count();
        let mut wanted = Lanes::new();
        for (destination, (name, room)) in request.destinations.iter().zip(room).enumerate() {
            let is_free = |lane: &&Lane| {
                let is_whole = name != DEFAULT_DESTINATION || rows(lane) >= known.rows;
                let is_kept_away = request.give_back.contains(&Hold { lane: **lane, destination });
                is_whole
                    && !is_kept_away
                    && free.get(DEFAULT_DESTINATION).is_some_and(|lanes| lanes.contains(lane))
            };
            let lanes: BTreeSet<_> =
                free.get(name).into_iter().flatten().filter(is_free).take(room).copied().collect();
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
    ) -> Result<Option<Taken>, Failure> {
        let lanes: BTreeSet<_> = wanted.values().flatten().copied().collect();
        let in_the_way = if wanted.contains_key(DEFAULT_DESTINATION) {
            Literal::made(format!("lane IN ({})", stored(&lanes).as_sql()))
        } else {
            let of_default = (DEFAULT_DESTINATION.to_owned(), lanes);
            among(&wanted.clone().into_iter().chain([of_default]).collect())
        };
        let values =
            [("relay", uuid(request.relay.0)), ("in_the_way", in_the_way), ("wanted", among(wanted))];
        let sql =
            [&self.sql.lease_lock, &self.sql.lease_still_free, &self.sql.lease_take, &self.sql.lease_lanes];
        let sql = sql.map(|statement| statement.bind(&values)).join(";");
        let mut answers = match session.ask(&format!("START TRANSACTION;{sql};COMMIT")).await {
            Ok(answers) => answers,
            Err(failure)
                if failure.code().is_some_and(|code| code == OUT_OF_RANGE || LOCKED.contains(&code)) =>
            {
                session.ask("ROLLBACK").await?;
                return Ok(None);
            }
            Err(failure) => return Err(failure),
        };
        if answers.len() < 5 {
            return Err(nothing_came_back());
        }
        let held = answers.swap_remove(4).rows;
        let mut expired = answers.swap_remove(1).rows;
        expired.retain(|row| row.get("expired").unwrap_or(false));
        Ok(Some(Taken { held, expired: lanes_of(&expired)? }))
    }

    /// Gives everything back.
    pub(crate) async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        let doing = "releasing lanes";
        let mut tries = 0;
        loop {
            tries += 1;
            let mut session = self.session(Use::Lease, doing).await?;
            let left = self.leave_in(&mut session, relay).await;
            match session.done(left).await {
                Err(failure) if failure.code() == Some(DEADLOCK) && tries < TRIES => {}
                left => return left.map_err(|failure| self.error(doing, failure)),
            }
        }
    }

    async fn leave_in(&self, session: &mut Session, relay: RelayId) -> Result<(), Failure> {
        let me = ("relay", uuid(relay.0));
        let own = self.sql.lease_own.bind(std::slice::from_ref(&me));
        let own = lanes_of(&session.rows(&own).await?)?;
        let leave_lanes = self.sql.leave_lanes.bind(&[me.clone(), ("holds", among(&own))]);
        let leave_relay = self.sql.leave_relay.bind(&[me]);
        session.ask(&format!("START TRANSACTION;{leave_relay};{leave_lanes};COMMIT")).await?;
        Ok(())
    }

    /// The names of the destinations that are paused. It shares the connection of leases, which nothing holds up for long.
    pub(crate) async fn paused(&self) -> Result<Vec<String>, Error> {
        let doing = "reading paused destinations";
        let rows = self.run(Use::Lease, doing, &self.sql.paused.text()).await?;
        let names = rows.iter().map(|row| get(row, "name")).collect::<Result<_, _>>();
        names.map_err(|failure| self.error(doing, failure))
    }
}

/// What of its own a relay gives back.
fn given_back(request: &LeaseRequest, own: &Lanes) -> Lanes {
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

fn lanes_of(rows: &[Row]) -> Result<Lanes, Failure> {
    let mut lanes = Lanes::new();
    for row in rows {
        lanes.entry(get(row, "destination")?).or_default().insert(lane(get(row, "lane")?));
    }
    Ok(lanes)
}

/// The condition that a row of the table of lanes is one of these: by the whole primary key, so that no other is locked.
fn among(lanes: &Lanes) -> Literal {
    let of_destination = |(name, lanes): (&String, &BTreeSet<Lane>)| {
        format!(
            "(lane IN ({}) AND destination = {})",
            stored(lanes).as_sql(),
            bytes(name.as_bytes()).as_sql()
        )
    };
    let conditions: Vec<_> = lanes.iter().map(of_destination).collect();
    Literal::made(if conditions.is_empty() { "FALSE".to_owned() } else { conditions.join(" OR ") })
}

fn stored(lanes: &BTreeSet<Lane>) -> Literal {
    list(lanes.iter().map(|lane| int(lane.0)))
}
