//! Counts the replicas that must acknowledge an entry, from what the primary reports.
//!
//! A replica that has just left may have been promoted, so it still counts for a while. Replicas are counted and not
//! identified, because one can return with another address.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// How long an absent replica still counts.
const MAX_ABSENCE: Duration = Duration::from_mins(1);

/// A server's answer to `INFO replication`.
pub(crate) struct Report {
    pub(crate) is_primary: bool,
    /// For each online replica, the time since its last acknowledgement. The shortest is first.
    pub(crate) lags: Vec<Duration>,
    id: Option<String>,
    /// The id of the primary that this server has replaced.
    previous_id: Option<String>,
}

impl Report {
    /// Returns `None` if the text does not describe replication.
    pub(crate) fn parse(info: &str) -> Option<Self> {
        let replicas = info.lines().filter_map(|line| line.strip_prefix("slave")?.split_once(':'));
        let mut lags: Vec<_> = replicas.filter_map(|(_, fields)| lag_if_online(fields)).collect();
        lags.sort_unstable();

        Some(Self {
            is_primary: info_field(info, "role")? == "master",
            lags,
            id: info_field(info, "master_replid").map(str::to_owned),
            previous_id: info_field(info, "master_replid2").map(str::to_owned),
        })
    }
}

/// A value in an answer to `INFO`.
pub(crate) fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Reads fields such as `ip=10.0.0.2,port=6379,state=online,offset=14,lag=0`.
fn lag_if_online(fields: &str) -> Option<Duration> {
    let field = |prefix| fields.split(',').find_map(|field| field.strip_prefix(prefix));
    let seconds = field("lag=").and_then(|lag| lag.parse().ok()).unwrap_or(0);
    (field("state=")? == "online").then(|| Duration::from_secs(seconds))
}

/// What a publisher remembers about replicas. Its connections share it, so it survives a reconnect.
#[derive(Clone, Default)]
pub(crate) struct KnownReplicas(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// When each replica stops counting. The latest time is first.
    expiries: Vec<Instant>,
    primary_id: Option<String>,
}

impl KnownReplicas {
    /// Takes a report into account, and returns the number of replicas to wait for.
    pub(crate) fn update(&self, report: &Report, now: Instant) -> u16 {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if report.is_primary {
            state.observe_primary(report, now);
        }

        state.expiries.retain(|expiry| *expiry > now);
        state.expiries.len().try_into().unwrap_or(u16::MAX)
    }
}

impl State {
    fn observe_primary(&mut self, report: &Report, now: Instant) {
        let was_promoted = self.primary_id.is_some() && report.previous_id == self.primary_id;
        if was_promoted {
            self.expiries.pop();
        }
        self.primary_id.clone_from(&report.id);

        // The primary lists a silent replica as online until its own timeout, so the absence begins with the lag.
        for (index, lag) in report.lags.iter().enumerate() {
            let expiry = now + MAX_ABSENCE.saturating_sub(*lag);
            match self.expiries.get_mut(index) {
                Some(known) => *known = expiry.max(*known),
                None => self.expiries.push(expiry),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONLINE: &str = "slave0:ip=10.0.0.2,port=6379,state=online,offset=14,lag=0";
    const SECOND: &str = "slave1:ip=10.0.0.3,port=6379,state=online,offset=14,lag=0";

    /// The count after each report. A report has its time in seconds, and its lines.
    fn counts(reports: &[(u64, &[&str])]) -> Vec<u16> {
        let (known, start) = (KnownReplicas::default(), Instant::now());
        let update = |(seconds, lines): &(u64, &[&str])| {
            let report = Report::parse(&lines.join("\r\n")).unwrap();
            known.update(&report, start + Duration::from_secs(*seconds))
        };
        reports.iter().map(update).collect()
    }

    #[test]
    fn a_replica_is_forgotten_after_a_minute() {
        let counts = counts(&[
            (0, &["role:master", ONLINE, SECOND]),
            (30, &["role:master", ONLINE]),
            (59, &["role:master"]),
            (60, &["role:master"]),
            (90, &["role:master"]),
        ]);
        assert_eq!(counts, [2, 2, 2, 1, 0]);
    }

    #[test]
    fn a_silent_replica_is_absent_and_a_loading_one_does_not_count() {
        let counts = counts(&[
            (0, &["role:master", ONLINE, "slave1:state=wait_bgsave,lag=0"]),
            (59, &["role:master", "slave0:state=online,lag=59"]),
            (60, &["role:master", "slave0:state=online,lag=60"]),
        ]);
        assert_eq!(counts, [1, 1, 0]);
    }

    #[test]
    fn a_promoted_replica_is_subtracted_once() {
        let counts = counts(&[
            (0, &["role:master", "master_replid:a", ONLINE, SECOND]),
            (1, &["role:slave", "master_replid:b", "master_replid2:a"]),
            (2, &["role:master", "master_replid:b", "master_replid2:a"]),
            (3, &["role:master", "master_replid:b", "master_replid2:a"]),
        ]);
        assert_eq!(counts, [2, 2, 1, 1]);
    }
}
