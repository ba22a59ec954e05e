//! The visibility watermark: the position at or below which no new row can appear.
//!
//! An `INSERT` first locks the table, then draws a position from the sequence, and holds the lock until its transaction
//! ends. Suppose that the sequence has issued all positions up to P, and that the lock table, read after that, shows
//! the holders H. Every open transaction with a position up to P is then in H. As soon as a reading of the lock table
//! shows no member of H (which may be that first reading), all those transactions have ended. A query that starts after
//! that reading sees every row up to P that will ever exist, so P becomes the watermark.
//!
//! Readers, and transactions on other tables, do not take this lock and so do not delay the watermark.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Row;

/// The interval between lock snapshots while reads return many rows, and while they return few.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_millis(250);
/// The number of rows that cost as much to read as one lock snapshot. Reads return the rows after the watermark again
/// until they are settled.
const ROWS_PER_SNAPSHOT: usize = 100;
const MAX_CANDIDATES: usize = 16;

/// Derives the watermark from lock snapshots, which must be recorded in the order in which they were taken.
#[derive(Debug, Default)]
pub(super) struct WatermarkTracker {
    last_snapshot_at: Option<Instant>,
    /// The watermark for a read that started after the last lock snapshot.
    pub(super) position: Option<i64>,
    /// In ascending order of position.
    candidates: VecDeque<Candidate>,
    /// The number of rows that reads have returned since the last lock snapshot.
    rows: usize,
}

/// An issued position that becomes the watermark when its holders have ended.
#[derive(Debug)]
struct Candidate {
    position: i64,
    /// The transactions that may still commit a row up to the position. `None` until the next lock snapshot.
    holders: Option<BTreeSet<String>>,
}

/// The transactions that hold the insert lock, and the last position that was issued just before they were listed.
#[derive(Debug, Clone)]
pub(super) struct LockSnapshot {
    /// `None` if the role may not read the sequence, or if it is unused.
    pub(super) last_issued: Option<i64>,
    holders: BTreeSet<String>,
}

impl LockSnapshot {
    /// Decodes the results of `last_issued.sql` and `lock_holders.sql`.
    pub(super) fn from_results(results: &[Vec<Row>]) -> Self {
        let (issued, holders) = match results {
            [issued, holders, ..] => (&issued[..], &holders[..]),
            _ => Default::default(),
        };
        let last_issued = issued.first().and_then(|row| row.get("last_issued"));
        let holders = holders.iter().map(|row| row.get("holder")).collect();
        Self { last_issued, holders }
    }
}

impl WatermarkTracker {
    /// Whether the next read should take a lock snapshot.
    pub(super) fn is_snapshot_due(&self, now: Instant) -> bool {
        let interval = if self.rows < ROWS_PER_SNAPSHOT { MAX_INTERVAL } else { MIN_INTERVAL };
        self.last_snapshot_at.is_none_or(|at| self.rows > 0 && now - at >= interval)
    }

    /// Counts the rows that a read returned, including those that it skipped.
    pub(super) fn count_rows(&mut self, rows: usize) {
        self.rows = self.rows.saturating_add(rows);
    }

    /// Records a lock snapshot that was taken just before a read. `last_read` is the highest position that the read
    /// returned, which is the candidate if the sequence's value is unknown.
    pub(super) fn record_snapshot(&mut self, snapshot: &LockSnapshot, last_read: Option<i64>, now: Instant) {
        self.last_snapshot_at = Some(now);
        self.rows = 0;
        if let Some(position) = snapshot.last_issued {
            self.add_candidate(position, Some(snapshot.holders.clone()));
        }

        for candidate in &mut self.candidates {
            // The position was issued before this snapshot, so only these holders can still commit a row up to it.
            let holders = candidate.holders.get_or_insert_with(|| snapshot.holders.clone());
            holders.retain(|holder| snapshot.holders.contains(holder));
        }

        let is_final = |candidate: &Candidate| candidate.holders.as_ref().is_some_and(BTreeSet::is_empty);
        while self.candidates.front().is_some_and(is_final) {
            let first = self.candidates.pop_front();
            self.position = self.position.max(first.map(|first| first.position));
        }

        if snapshot.last_issued.is_none()
            && let Some(position) = last_read
        {
            // This position may have been issued after the snapshot, so its holders must come from the next one.
            self.add_candidate(position, None);
        }
    }

    fn add_candidate(&mut self, position: i64, holders: Option<BTreeSet<String>>) {
        let last = self.candidates.back().map(|last| last.position).max(self.position);
        let is_highest = last.is_none_or(|last| position > last);
        if is_highest && self.candidates.len() < MAX_CANDIDATES {
            self.candidates.push_back(Candidate { position, holders });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(last_issued: Option<i64>, holders: &[&str]) -> LockSnapshot {
        LockSnapshot { last_issued, holders: holders.iter().map(ToString::to_string).collect() }
    }

    fn record(tracker: &mut WatermarkTracker, last_issued: i64, holders: &[&str]) -> Option<i64> {
        tracker.record_snapshot(&snapshot(Some(last_issued), holders), None, Instant::now());
        tracker.position
    }

    #[test]
    fn watermark_advances_when_earlier_lock_holders_end() {
        let mut tracker = WatermarkTracker::default();
        assert_eq!(record(&mut tracker, 10, &["a"]), None);
        assert_eq!(record(&mut tracker, 20, &["a", "b"]), None);
        assert_eq!(
            record(&mut tracker, 30, &["b", "c"]),
            Some(10),
            "a has ended; b began after 10 was issued"
        );
        assert_eq!(record(&mut tracker, 40, &["c"]), Some(20));
        assert_eq!(record(&mut tracker, 50, &["d"]), Some(40));
        assert_eq!(
            record(&mut tracker, 60, &[]),
            Some(60),
            "without holders, every issued position is final"
        );
    }

    #[test]
    fn long_transaction_stalls_the_watermark() {
        let mut tracker = WatermarkTracker::default();
        assert_eq!(record(&mut tracker, 5, &[]), Some(5));
        for position in 6..100 {
            assert_eq!(record(&mut tracker, position, &["old"]), Some(5));
        }
        assert!(record(&mut tracker, 100, &["new"]) > Some(5), "the old transaction has ended");
        assert_eq!(record(&mut tracker, 101, &[]), Some(101));
    }

    #[test]
    fn watermark_follows_reads_if_sequence_is_unreadable() {
        let mut tracker = WatermarkTracker::default();
        let mut record = |last_read, holders: &[&str]| {
            tracker.record_snapshot(&snapshot(None, holders), last_read, Instant::now());
            tracker.position
        };
        assert_eq!(record(Some(7), &[]), None, "7 was read after the lock snapshot");
        assert_eq!(record(Some(7), &["a"]), None);
        assert_eq!(record(Some(9), &[]), Some(7));
    }

    /// Simulates reads 25 ms apart with these row counts. Returns the indexes of those that take a lock snapshot.
    fn snapshots(rows: impl IntoIterator<Item = usize>) -> Vec<u32> {
        let (mut tracker, start, mut snapshots) = (WatermarkTracker::default(), Instant::now(), Vec::new());
        for (read, rows) in (0..).zip(rows) {
            let now = start + Duration::from_millis(25) * read;
            if tracker.is_snapshot_due(now) {
                tracker.record_snapshot(&snapshot(Some(read.into()), &[]), None, now);
                snapshots.push(read);
            }
            tracker.count_rows(rows);
        }
        snapshots
    }

    #[test]
    fn snapshot_frequency_follows_row_count() {
        assert_eq!(snapshots([0; 40]), [0]);
        assert_eq!(snapshots([8; 40]), [0, 10, 20, 30]);
        assert_eq!(snapshots([40; 10]), [0, 3, 6, 9]);
        assert_eq!(snapshots([1_000; 4]), [0, 1, 2, 3]);
    }

    #[test]
    fn snapshot_follows_last_row_even_if_later_reads_are_empty() {
        assert_eq!(snapshots((0..40).map(|read| usize::from(read == 3))), [0, 10]);
    }

    proptest::proptest! {
        /// Transactions draw positions and end at random, between lock snapshots. None may commit a position at or
        /// below a reported watermark.
        #[test]
        fn no_row_appears_below_the_watermark(steps in proptest::collection::vec(0_u8..14, 1..300)) {
            let mut tracker = WatermarkTracker::default();
            let (mut last_issued, mut begun) = (0, 0);
            let mut open: Vec<(String, Vec<i64>)> = Vec::new();
            // The sequence's value when the snapshot began. More positions may be drawn before it lists the holders.
            let mut sampled = None;
            for step in steps {
                match step {
                    0..2 => {
                        begun += 1;
                        open.push((format!("t{begun}"), Vec::new()));
                    }
                    2..7 if !open.is_empty() => {
                        last_issued += 1;
                        let at = usize::try_from(last_issued).unwrap() % open.len();
                        open[at].1.push(last_issued);
                    }
                    7..9 if !open.is_empty() => {
                        let (_, numbers) = open.swap_remove(usize::from(step) % open.len());
                        for number in numbers {
                            proptest::prop_assert!(tracker.position.is_none_or(|mark| mark < number));
                        }
                    }
                    9..11 => sampled = Some(last_issued),
                    11..14 => {
                        let holders: Vec<_> = open.iter().map(|(name, _)| name.as_str()).collect();
                        let seen = sampled.take();
                        tracker.record_snapshot(&snapshot(seen, &holders), Some(last_issued), Instant::now());
                    }
                    _ => {}
                }
            }
        }
    }
}
