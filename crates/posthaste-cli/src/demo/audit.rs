//! The demo's audit, which compares committed and published messages.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use posthaste::MessageId;
use posthaste_bench::{Latency, Ledger, Violations};

use super::destination::Delivery;
use super::producers::Committed;

/// The inputs of the audit.
pub(crate) struct Evidence {
    /// The committed messages, in commit order for each key.
    pub(crate) committed: Vec<Committed>,
    /// The message ids in the business table, which is the database's record of what was committed.
    pub(crate) in_orders: HashSet<MessageId>,
    /// The messages of transactions that were rolled back.
    pub(crate) rolled_back: HashSet<MessageId>,
    /// The accepted deliveries, in order of arrival.
    pub(crate) deliveries: Vec<Delivery>,
    /// How often two messages of one key were in flight at once.
    pub(crate) overlaps: u64,
    /// The messages that are dead in the table.
    pub(crate) dead: HashSet<MessageId>,
    /// Whether the relay lost its lease, after which duplicates are allowed.
    pub(crate) lease_lost: bool,
}

/// The result of the audit.
#[derive(Debug)]
pub(crate) struct Audit {
    pub(crate) committed: usize,
    pub(crate) published: usize,
    pub(crate) rolled_back: usize,
    pub(crate) dead: usize,
    pub(crate) checks: Vec<Check>,
    /// Messages per second, from the first commit to the last delivery.
    pub(crate) rate: f64,
    /// From commit to first delivery.
    pub(crate) latency: Latency,
}

/// One guarantee, and the number of violations.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Check {
    pub(crate) label: &'static str,
    pub(crate) count: usize,
    pub(crate) passed: bool,
}

impl Audit {
    pub(crate) fn new(evidence: &Evidence) -> Self {
        // The messages of a key are listed in commit order, so their indexes can be the ledger's numbers.
        let committed = &evidence.committed;
        let numbers: HashMap<MessageId, usize> =
            committed.iter().map(|message| message.id).zip(0..).collect();
        let keys: Vec<u64> = committed.iter().map(|message| message.key).collect();
        let ledger = Ledger::new(committed.len() as u64)
            .with_order(keys.iter().max().map_or(0, |highest| highest + 1), move |number| {
                keys.get(usize::try_from(number).ok()?).copied()
            });
        let mut delays = Vec::new();
        for delivery in &evidence.deliveries {
            let number = numbers.get(&delivery.id).copied();
            if let Some(number) = number.filter(|number| !ledger.is_delivered(*number as u64)) {
                delays.push(delivery.at.saturating_duration_since(committed[number].at));
            }
            ledger.record_delivery(number.map_or(u64::MAX, |number| number as u64));
        }
        let first_commit = committed.iter().map(|message| message.at).min();
        let last_delivery = evidence.deliveries.iter().map(|delivery| delivery.at).max();
        let elapsed = first_commit.zip(last_delivery).map_or(Duration::ZERO, |(from, to)| to - from);
        Self {
            committed: committed.len(),
            published: delays.len(),
            rolled_back: evidence.rolled_back.len(),
            dead: evidence.dead.len(),
            checks: checks(evidence, &ledger),
            rate: delays.len() as f64 / elapsed.as_secs_f64().max(1e-9),
            latency: Latency::of(delays).unwrap_or_default(),
        }
    }

    /// Whether every guarantee held.
    pub(crate) fn passed(&self) -> bool {
        self.checks.iter().all(|check| check.passed)
    }
}

fn checks(evidence: &Evidence, ledger: &Ledger) -> Vec<Check> {
    let expect_zero = |label, count| Check { label, count, passed: count == 0 };
    let count = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    let ids = || evidence.committed.iter().map(|message| message.id);
    let torn = evidence.in_orders.symmetric_difference(&ids().collect()).count();
    let lost =
        (0..).zip(ids()).filter(|(number, id)| !ledger.is_delivered(*number) && !evidence.dead.contains(id));
    let leaked =
        evidence.deliveries.iter().filter(|delivery| evidence.rolled_back.contains(&delivery.id)).count();
    let Violations { duplicates, unknown, out_of_order, .. } = ledger.violations();
    vec![
        expect_zero("rolled back, but published", leaked),
        expect_zero("published, but never committed", count(unknown) - leaked),
        expect_zero("order without message, or the reverse", torn),
        expect_zero("lost", lost.count()),
        Check {
            label: "duplicates",
            count: count(duplicates),
            passed: duplicates == 0 || evidence.lease_lost,
        },
        expect_zero("order violations", count(out_of_order + evidence.overlaps)),
    ]
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// Three messages of key 1 and one of key 2, all committed and delivered in order.
    fn evidence() -> Evidence {
        let now = Instant::now();
        let committed: Vec<Committed> = [1, 1, 1, 2]
            .into_iter()
            .map(|key| Committed { id: MessageId::generate(), key, at: now })
            .collect();
        let delivered = |message: &Committed| Delivery { id: message.id, at: now + Duration::from_millis(4) };
        Evidence {
            in_orders: committed.iter().map(|message| message.id).collect(),
            deliveries: committed.iter().map(delivered).collect(),
            committed,
            rolled_back: HashSet::from([MessageId::generate()]),
            overlaps: 0,
            dead: HashSet::new(),
            lease_lost: false,
        }
    }

    fn violations(evidence: &Evidence) -> Vec<(&'static str, usize)> {
        let audit = Audit::new(evidence);
        assert_eq!(audit.passed(), audit.checks.iter().all(|check| check.passed));
        audit.checks.iter().filter(|check| !check.passed).map(|check| (check.label, check.count)).collect()
    }

    #[test]
    fn a_correct_run_passes() {
        let audit = Audit::new(&evidence());
        assert!(audit.passed(), "{audit:?}");
        assert_eq!((audit.committed, audit.published, audit.rolled_back), (4, 4, 1));
        assert_eq!(Some(audit.latency), Latency::of([Duration::from_millis(4)]));
    }

    #[test]
    fn every_violation_is_detected() {
        let mut lost = evidence();
        lost.deliveries.pop();
        assert_eq!(violations(&lost), [("lost", 1)]);
        lost.dead.insert(lost.committed[3].id);
        assert_eq!(violations(&lost), []);

        let mut reordered = evidence();
        reordered.deliveries.swap(0, 2);
        assert_eq!(violations(&reordered), [("order violations", 2)]);

        let mut overlapping = evidence();
        overlapping.overlaps = 1;
        assert_eq!(violations(&overlapping), [("order violations", 1)]);

        let mut twice = evidence();
        twice.deliveries.push(twice.deliveries[0]);
        assert_eq!(violations(&twice), [("duplicates", 1)]);
        twice.lease_lost = true;
        assert_eq!(violations(&twice), []);

        let mut leaked = evidence();
        let id = *leaked.rolled_back.iter().next().unwrap();
        leaked.deliveries.push(Delivery { id, ..leaked.deliveries[0] });
        assert_eq!(violations(&leaked), [("rolled back, but published", 1)]);

        let mut torn = evidence();
        torn.in_orders.insert(MessageId::generate());
        assert_eq!(violations(&torn), [("order without message, or the reverse", 1)]);
    }
}
