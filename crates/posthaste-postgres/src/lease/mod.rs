//! Who holds which lane, for which destination, and until when.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use posthaste::dialect::{LiveRelay, encode_report, missing_rows, shares};
use posthaste::{Error, Hold, LaneLease, LeaseRequest, Leases, RelayId, RelayReport};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::connection::session::{Params, Purpose, Session, no_row};
use crate::error::Failure;
use crate::schema::additions::relay_health::live_relay;
use crate::schema::migrator::check_version;
use crate::store::handle::Inner;
use crate::table::value::{count, lane, limit, micros};

const OPERATION: &str = "renewing the lease";

/// Rows of the table of lanes, as two arrays: lanes and names of destinations.
type Rows = (Vec<i16>, Vec<String>);

impl Inner {
    /// Renews the lease and takes free lanes, in one transaction: locks what the relay holds, locks what is free, and
    /// takes it after another look, so that a lease that is renewed at the same moment is never overlooked.
    pub(crate) async fn lease(
        &self,
        request: &LeaseRequest,
        report: Option<&RelayReport>,
    ) -> Result<Leases, Error> {
        let limit = self.limit().min((request.duration / 2).max(Duration::from_millis(100)));
        let session = self.connections.session(Purpose::Lease, limit).await;
        let session = session.map_err(|failure| self.error(OPERATION, failure))?;
        match session.within(self.renew(&session, request, report)).await {
            Ok(leases) => session.finish(Ok(leases)).map_err(|failure| self.error(OPERATION, failure)),
            // The transaction is open: its connection is closed with it.
            Err(failure) => Err(self.error(OPERATION, failure)),
        }
    }

    async fn renew(
        &self,
        session: &Session,
        request: &LeaseRequest,
        report: Option<&RelayReport>,
    ) -> Result<Leases, Failure> {
        let mut has_reports = self.has_reports.load(Ordering::Relaxed);
        let json = report.and_then(|report| encode_report(report, request.duration));
        let (rows, live) = match self.renew_and_look(session, request, has_reports, json.as_deref()).await {
            Err(Failure::Driver(error))
                if has_reports && error.code() == Some(&SqlState::UNDEFINED_COLUMN) =>
            {
                has_reports = false;
                session.client().batch_execute("ROLLBACK").await?;
                self.renew_and_look(session, request, has_reports, None).await?
            }
            looked => looked?,
        };
        let first = rows.first().ok_or_else(|| no_row(OPERATION))?;
        self.check_tables(session, first).await?;
        let total = count(first.get("total"));
        let shares = shares(request, report.filter(|_| has_reports), total, &live);

        let held: Vec<_> = rows.iter().enumerate().flat_map(|(to, row)| held(to, row)).collect();
        let is_kept = |lease: &LaneLease| {
            !request.give_back.contains(&Hold { lane: lease.lane, destination: lease.destination })
        };
        let kept = |to| held.iter().filter(|lease| lease.destination == to && is_kept(lease)).count();
        let wanted: Vec<_> =
            shares.iter().enumerate().map(|(to, share)| share.saturating_sub(kept(to))).collect();
        let mut lanes = if request.give_back.is_empty() && wanted.iter().all(|wanted| *wanted == 0) {
            session.client().batch_execute("COMMIT").await?;
            held
        } else {
            self.exchange(session, request, &wanted).await?
        };
        lanes.sort_unstable_by_key(|lease| (lease.lane, lease.destination));
        Ok(Leases { lanes, shares, total })
    }

    /// Fails if a row of `lease_held.sql` shows that the relay could not see or settle every message.
    async fn check_tables(&self, session: &Session, row: &Row) -> Result<(), Failure> {
        if row.get("row_security") {
            self.check_row_security(session, &["", "lane"], &["SELECT", "UPDATE"]).await?;
            self.check_row_security(session, &["migrations"], &["SELECT"]).await?;
        }
        let missing = || missing_rows(&self.table.to_string());
        check_version(Some(row.get::<_, Option<i64>>("version").ok_or_else(missing)?))?;
        if row.get("lanes_missing") { Err(missing().into()) } else { Ok(()) }
    }

    /// Gives lanes back and takes others, and ends the transaction. Returns what the relay holds then.
    async fn exchange(
        &self,
        session: &Session,
        request: &LeaseRequest,
        wanted: &[usize],
    ) -> Result<Vec<LaneLease>, Failure> {
        let (client, me, given) = (session.client(), request.relay.0, rows_of(request));
        if !given.0.is_empty() {
            let params = [
                (&me as _, Type::UUID),
                (&given.0 as _, Type::INT2_ARRAY),
                (&given.1 as _, Type::TEXT_ARRAY),
            ];
            client.execute_typed(&self.sql.lease_give_back, &params).await?;
        }
        let from_expired = self.take(session, request, &given, wanted).await?;
        let own = [(&me as _, Type::UUID)];
        let (lanes, committed) = tokio::join!(
            biased;
            client.query_typed(&self.sql.lease_lanes, &own),
            client.batch_execute("COMMIT"),
        );
        let lanes = lanes?;
        committed?;
        let lease = |row: &Row| {
            let hold = hold(request, row)?;
            let (lane, destination, from_expired) =
                (hold.lane, hold.destination, from_expired.contains(&hold));
            Some(LaneLease { lane, destination, token: row.get("token"), from_expired })
        };
        Ok(lanes.iter().filter_map(lease).collect())
    }

    /// Renews the lease, and locks what the relay holds. Returns a row for each of its destinations, and the live relays.
    async fn renew_and_look(
        &self,
        session: &Session,
        request: &LeaseRequest,
        has_reports: bool,
        report: Option<&str>,
    ) -> Result<(Vec<Row>, Vec<LiveRelay>), Failure> {
        let (client, me, destinations) = (session.client(), request.relay.0, &request.destinations);
        let duration = micros(request.duration);
        let unrouted = i64::try_from(request.unrouted).unwrap_or(i64::MAX);
        let renew = [
            (&me as _, Type::UUID),
            (&request.name as _, Type::TEXT),
            (&duration as _, Type::INT8),
            (destinations as _, Type::TEXT_ARRAY),
            (&unrouted as _, Type::INT8),
            (&report as _, Type::TEXT),
        ];
        let (sql, renew) = if has_reports {
            (&self.sql.lease_report, &renew[..])
        } else {
            (&self.sql.lease_renew, &renew[..5])
        };
        let held = [(&me as _, Type::UUID), (destinations as _, Type::TEXT_ARRAY)];
        let (begun, renewed, held, live) = tokio::join!(
            biased;
            client.batch_execute(&self.begin_write.with_settings),
            client.execute_typed(sql, renew),
            client.query_typed(&self.sql.lease_held, &held),
            client.query_typed(&self.sql.live_relays, &[]),
        );
        begun?;
        renewed?;
        let (held, live) = (held?, live?);
        if let Some(row) = live.first() {
            self.has_reports.store(row.get("has_reports"), Ordering::Relaxed);
        }
        if !held.iter().all(|row| row.get("known")) {
            let know = [(destinations as _, Type::TEXT_ARRAY)];
            client.execute_typed(&self.sql.lease_know, &know).await?;
        }
        Ok((held, live.iter().map(live_relay).collect()))
    }

    /// Takes free lanes, for each destination at most as many as are wanted. Returns those that a relay had whose lease
    /// ran out.
    async fn take(
        &self,
        session: &Session,
        request: &LeaseRequest,
        given: &Rows,
        wanted: &[usize],
    ) -> Result<BTreeSet<Hold>, Failure> {
        let (client, me, destinations) = (session.client(), request.relay.0, &request.destinations);
        if wanted.iter().all(|wanted| *wanted == 0) {
            return Ok(BTreeSet::new());
        }
        let wanted: Vec<_> = wanted.iter().copied().map(limit).collect();
        let params = [
            (&me as _, Type::UUID),
            (destinations as _, Type::TEXT_ARRAY),
            (&wanted as _, Type::INT8_ARRAY),
            (&given.0 as _, Type::INT2_ARRAY),
            (&given.1 as _, Type::TEXT_ARRAY),
        ];
        let locked = client.query_typed(&self.sql.lease_free, &params).await?;
        if locked.is_empty() {
            return Ok(BTreeSet::new());
        }
        let (lanes, names): Rows =
            locked.iter().map(|row| (row.get::<_, i16>(0), row.get::<_, String>(1))).unzip();
        let params = [
            (&me as _, Type::UUID),
            (&lanes as _, Type::INT2_ARRAY),
            (&names as _, Type::TEXT_ARRAY),
            (destinations as _, Type::TEXT_ARRAY),
        ];
        let expired = client.query_typed(&self.sql.lease_take, &params).await?;
        Ok(expired.iter().filter_map(|row| hold(request, row)).collect())
    }

    /// Gives everything back.
    pub(crate) async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        let operation = "releasing lanes";
        let session = self.session(Purpose::Lease, operation).await?;
        let own = [(&relay.0 as _, Type::UUID)];
        let statements: [(&str, Params<'_>); 4] = [
            (&self.sql.leave_lanes, &own),
            (&self.sql.lock_wake, &[]),
            (&self.sql.leave_relay, &own),
            (&self.sql.set_wake, &[]),
        ];
        let result = session.run_all(&self.begin_write, &statements).await;
        session.finish(result).map_err(|failure| self.error(operation, failure))?;
        Ok(())
    }

    /// The names of the destinations that are paused. It shares the connection of leases, which nothing holds up for long.
    pub(crate) async fn paused(&self) -> Result<Vec<String>, Error> {
        let rows = self.run(Purpose::Lease, "reading paused destinations", &self.sql.paused, &[]).await?;
        Ok(rows.iter().map(|row| row.get("name")).collect())
    }
}

/// What a relay holds for a destination, as the look at it has found.
fn held(destination: usize, row: &Row) -> impl Iterator<Item = LaneLease> {
    let lanes = row.get::<_, Option<Vec<i16>>>("held").unwrap_or_default();
    let tokens = row.get::<_, Option<Vec<i64>>>("tokens").unwrap_or_default();
    let lease = move |(at, token)| LaneLease { lane: lane(at), destination, token, from_expired: false };
    lanes.into_iter().zip(tokens).map(lease)
}

/// What a relay gives back.
fn rows_of(request: &LeaseRequest) -> Rows {
    let row = |hold: &Hold| {
        let name = request.destinations.get(hold.destination)?;
        Some((i16::try_from(hold.lane.0).ok()?, name.clone()))
    };
    request.give_back.iter().filter_map(row).unzip()
}

/// A row of the table of lanes as the relay names it.
fn hold(request: &LeaseRequest, row: &Row) -> Option<Hold> {
    let name: &str = row.get("destination");
    let destination = request.destinations.iter().position(|destination| destination == name)?;
    Some(Hold { lane: lane(row.get("lane")), destination })
}
