//! Up to which position nothing new can appear.
//!
//! An INSERT takes a lock on the table, then a number, and keeps the lock until its transaction is over. So when numbers
//! up to P were given out, and a look at the lock table after that shows some holders, then as soon as a look shows none
//! of these any more (that may be the first one), every transaction that took a number up to P is over: a snapshot taken
//! after that look sees all that will ever stand there. What other tables' transactions and readers do is of no account.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Row;

/// The interval between looks while reads return many rows, and while they return few.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_millis(250);
/// Reads return the rows after the watermark again until they are settled. This many cost as much as a look.
const ROWS_PER_SNAPSHOT: usize = 100;
/// How many positions are followed at a time.
const MAX_CANDIDATES: usize = 16;

/// What is known to be firm. Looks are noted in the order in which they were taken.
#[derive(Debug, Default)]
pub(crate) struct WatermarkTracker(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    looked_at: Option<Instant>,
    firm: Option<i64>,
    followed: VecDeque<Candidate>,
    /// The rows that reads have returned since the last look.
    rows: usize,
}

/// A position that was given out, and who may still have something up to it; `None`: not looked since.
#[derive(Debug)]
struct Candidate {
    position: i64,
    holders: Option<BTreeSet<String>>,
}

/// A look at who holds the lock, and up to where numbers were given out just before it.
#[derive(Debug, Clone)]
pub(crate) struct LockSnapshot {
    pub(crate) last_issued: Option<i64>,
    holders: BTreeSet<String>,
}

impl LockSnapshot {
    /// From the answers of `last_issued.sql` and `holders.sql`.
    pub(crate) fn of(answers: &[Vec<Row>]) -> Self {
        let last_issued =
            answers.first().and_then(|rows| rows.first()).and_then(|row| row.get("last_issued"));
        let holders = answers.get(1).into_iter().flatten().map(|row| row.get("holder")).collect();
        Self { last_issued, holders }
    }
}

impl WatermarkTracker {
    /// Whether it is time for another look.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        let state = self.state();
        let interval = if state.rows < ROWS_PER_SNAPSHOT { MAX_INTERVAL } else { MIN_INTERVAL };
        state.looked_at.is_none_or(|at| state.rows > 0 && now - at >= interval)
    }

    /// Counts the rows that a read returned, including those that it skipped.
    pub(crate) fn count_rows(&self, rows: usize) {
        let mut state = self.state();
        state.rows = state.rows.saturating_add(rows);
    }

    /// Forgets everything: the server may be another one.
    pub(crate) fn reset(&self) {
        *self.state() = State::default();
    }

    /// What is firm for a read whose snapshot was taken after the last look.
    pub(crate) fn position(&self) -> Option<i64> {
        self.state().firm
    }

    /// Notes a look that was taken just before the snapshot of a read, with the last position that was read.
    pub(crate) fn record_snapshot(&self, look: &LockSnapshot, last_read: Option<i64>, now: Instant) {
        let mut state = self.state();
        (state.looked_at, state.rows) = (Some(now), 0);
        let by_sequence = look.last_issued.is_some();
        if let Some(position) = look.last_issued {
            state.follow(position, Some(look.holders.clone()));
        }
        for followed in &mut state.followed {
            // The position was known before this look, so these are all who may have something up to it.
            followed
                .holders
                .get_or_insert_with(|| look.holders.clone())
                .retain(|it| look.holders.contains(it));
        }
        while state
            .followed
            .front()
            .is_some_and(|first| first.holders.as_ref().is_some_and(BTreeSet::is_empty))
        {
            let first = state.followed.pop_front();
            state.firm = state.firm.max(first.map(|first| first.position));
        }
        if let Some(position) = last_read.filter(|_| !by_sequence) {
            // Known only now: who holds the lock is for the next look to say.
            state.follow(position, None);
        }
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn follow(&mut self, position: i64, holders: Option<BTreeSet<String>>) {
        let last = self.followed.back().map(|last| last.position).max(self.firm);
        if last.is_none_or(|last| position > last) && self.followed.len() < MAX_CANDIDATES {
            self.followed.push_back(Candidate { position, holders });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(last_issued: Option<i64>, holders: &[&str]) -> LockSnapshot {
        LockSnapshot { last_issued, holders: holders.iter().map(ToString::to_string).collect() }
    }

    fn note(firm: &WatermarkTracker, last_issued: i64, holders: &[&str]) -> Option<i64> {
        firm.record_snapshot(&look(Some(last_issued), holders), None, Instant::now());
        firm.position()
    }

    #[test]
    fn a_position_is_firm_when_all_who_could_hold_one_before_it_are_gone() {
        let firm = WatermarkTracker::default();
        assert_eq!(note(&firm, 10, &["a"]), None);
        assert_eq!(note(&firm, 20, &["a", "b"]), None);
        assert_eq!(note(&firm, 30, &["b", "c"]), Some(10), "a is gone; b came when 10 was given out");
        assert_eq!(note(&firm, 40, &["c"]), Some(20));
        assert_eq!(note(&firm, 50, &["d"]), Some(40));
        assert_eq!(note(&firm, 60, &[]), Some(60), "nobody is there: all that was given out is settled");
    }

    #[test]
    fn a_transaction_that_stays_holds_up_what_came_before_its_end() {
        let firm = WatermarkTracker::default();
        assert_eq!(note(&firm, 5, &[]), Some(5));
        for position in 6..100 {
            assert_eq!(note(&firm, position, &["old"]), Some(5));
        }
        assert!(note(&firm, 100, &["new"]) > Some(5), "the old one is gone");
        assert_eq!(note(&firm, 101, &[]), Some(101));
    }

    #[test]
    fn without_a_look_at_the_sequence_it_is_what_was_read() {
        let firm = WatermarkTracker::default();
        let note = |last_read, holders: &[&str]| {
            firm.record_snapshot(&look(None, holders), last_read, Instant::now());
            firm.position()
        };
        assert_eq!(note(Some(7), &[]), None, "7 was read after the look");
        assert_eq!(note(Some(7), &["a"]), None);
        assert_eq!(note(Some(9), &[]), Some(7));
        firm.reset();
        assert_eq!(firm.position(), None);
    }

    /// The numbers of the reads that look, out of reads 25 ms apart that return so many rows.
    fn looks(rows: impl IntoIterator<Item = usize>) -> Vec<u32> {
        let (firm, start, mut looks) = (WatermarkTracker::default(), Instant::now(), Vec::new());
        for (read, rows) in (0..).zip(rows) {
            let now = start + Duration::from_millis(25) * read;
            if firm.is_due(now) {
                firm.record_snapshot(&look(Some(read.into()), &[]), None, now);
                looks.push(read);
            }
            firm.count_rows(rows);
        }
        looks
    }

    #[test]
    fn looks_are_as_frequent_as_the_rows_justify() {
        assert_eq!(looks([0; 40]), [0]);
        assert_eq!(looks([8; 40]), [0, 10, 20, 30]);
        assert_eq!(looks([40; 10]), [0, 3, 6, 9]);
        assert_eq!(looks([1_000; 4]), [0, 1, 2, 3]);
    }

    #[test]
    fn a_look_follows_the_last_row_even_if_later_reads_are_empty() {
        assert_eq!(looks((0..40).map(|read| usize::from(read == 3))), [0, 10]);
    }

    proptest::proptest! {
        /// Transactions take numbers and end at random; between them come looks. Nothing may appear below a firm
        /// position once it was said.
        #[test]
        fn nothing_appears_below_a_firm_position(steps in proptest::collection::vec(0_u8..14, 1..300)) {
            let firm = WatermarkTracker::default();
            let (mut last_issued, mut born) = (0, 0);
            let mut open: Vec<(String, Vec<i64>)> = Vec::new();
            // What was given out when the look began; others may take numbers before it sees the holders.
            let mut looking = None;
            for step in steps {
                match step {
                    0..2 => {
                        born += 1;
                        open.push((format!("t{born}"), Vec::new()));
                    }
                    2..7 if !open.is_empty() => {
                        last_issued += 1;
                        let at = usize::try_from(last_issued).unwrap() % open.len();
                        open[at].1.push(last_issued);
                    }
                    7..9 if !open.is_empty() => {
                        let (_, numbers) = open.swap_remove(usize::from(step) % open.len());
                        for number in numbers {
                            proptest::prop_assert!(firm.position().is_none_or(|firm| firm < number));
                        }
                    }
                    9..11 => looking = Some(last_issued),
                    11..14 => {
                        let holders: Vec<_> = open.iter().map(|(name, _)| name.as_str()).collect();
                        let seen = looking.take();
                        firm.record_snapshot(&look(seen, &holders), Some(last_issued), Instant::now());
                    }
                    _ => {}
                }
            }
        }
    }
}
