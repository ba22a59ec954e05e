//! What there is, and how often things may go wrong.

use crate::rule::Rule;

/// A configuration of the model.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// A description for reports.
    pub name: &'static str,
    /// The number of relays.
    pub relays: usize,
    /// The number of lanes.
    pub lanes: usize,
    /// The messages, in the order in which they are inserted.
    pub rows: Vec<Sort>,
    /// The number of records scanned per lane for one page.
    pub page: u8,
    /// The maximum number of records per key in a page and in the relay's buffer.
    pub per_key: u8,
    /// The fault budget.
    pub trouble: Trouble,
    /// The attempt limit of a message.
    pub max_attempts: u8,
    /// Whether a dead message parks its key.
    pub park: bool,
    /// The disabled rule, if any.
    pub broken: Option<Rule>,
}

/// A message of a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sort {
    /// Its key.
    pub key: u8,
    /// Its lane.
    pub lane: u8,
    /// Its flags, such as [`Sort::SLOW`].
    pub marks: u8,
}

impl Sort {
    /// The message is committed in the initial state.
    pub const THERE: u8 = 1;
    /// Its transaction commits late or rolls back.
    pub const SLOW: u8 = 2;
    /// It is enqueued with a delay.
    pub const DELAYED: u8 = 8;
    /// Publishing it crashes the relay.
    pub const KILLS: u8 = 4;

    /// Creates a message in lane 0.
    pub const fn of(key: u8, marks: u8) -> Self {
        Self { key, lane: 0, marks }
    }

    pub(crate) fn is(self, mark: u8) -> bool {
        self.marks & mark != 0
    }
}

/// The remaining number of each kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Trouble {
    /// A process is killed.
    pub crashes: u8,
    /// A process freezes temporarily.
    pub freezes: u8,
    /// A deadline passes before the lease was renewed.
    pub lapses: u8,
    /// A relay stops.
    pub stops: u8,
    /// A message fails.
    pub failures: u8,
    /// The destination cannot be reached.
    pub outages: u8,
    /// A confirmation is lost.
    pub lost_confirms: u8,
    /// The response to a settle is lost.
    pub lost_answers: u8,
    /// A dead message is redriven.
    pub redrives: u8,
    /// Processed messages are purged.
    pub purges: u8,
}

impl Scenario {
    /// Creates a scenario with one relay, one lane and no faults.
    pub fn new(name: &'static str, rows: &[Sort]) -> Self {
        Self {
            name,
            relays: 1,
            lanes: 1,
            rows: rows.to_vec(),
            page: 9,
            per_key: 9,
            trouble: Trouble::default(),
            max_attempts: 2,
            park: false,
            broken: None,
        }
    }

    /// Returns a copy with a rule disabled.
    pub fn without(&self, rule: Rule) -> Self {
        Self { broken: Some(rule), ..self.clone() }
    }

    /// Whether a rule is kept.
    pub(crate) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    pub(crate) fn key(&self, row: usize) -> usize {
        usize::from(self.rows[row].key)
    }

    pub(crate) fn lane(&self, row: usize) -> usize {
        usize::from(self.rows[row].lane)
    }
}
