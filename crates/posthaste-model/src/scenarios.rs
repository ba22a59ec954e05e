//! The settings that are checked. Together they show every rule at work; each is small enough to be gone through whole.

use crate::scenario::{Scenario, Sort, Trouble};

const THERE: u8 = Sort::THERE;

impl Scenario {
    /// Every scenario. Together they exercise every rule.
    pub fn all() -> Vec<Self> {
        vec![
            Self::takeover(),
            Self::crash(),
            Self::sharing(),
            Self::late_commits(),
            Self::hot_key(),
            Self::failures(),
            Self::late_failures(),
            Self::delays(),
            Self::dead(),
            Self::skipped(),
            Self::taken_back(),
            Self::killer(),
            Self::frozen_care(),
        ]
    }

    /// Two relays and one key, with expiring leases, freezes and lost responses.
    pub fn takeover() -> Self {
        let trouble = Trouble { freezes: 1, lapses: 1, lost_answers: 1, stops: 1, ..Trouble::default() };
        let rows = [Sort::of(0, THERE), Sort::of(0, THERE)];
        Self { relays: 2, trouble, ..Self::new("takeover", &rows) }
    }

    /// Two relays and one key. One relay crashes and restarts.
    pub fn crash() -> Self {
        let trouble = Trouble { crashes: 2, failures: 1, purges: 1, ..Trouble::default() };
        let rows = [Sort::of(0, THERE), Sort::of(0, THERE)];
        Self { relays: 2, trouble, ..Self::new("crash", &rows) }
    }

    /// Two relays share two lanes; one leaves.
    pub fn sharing() -> Self {
        let trouble = Trouble { stops: 1, outages: 1, ..Trouble::default() };
        let rows = [Sort { key: 0, lane: 0, marks: THERE }, Sort { key: 1, lane: 1, marks: THERE }];
        Self { relays: 2, lanes: 2, trouble, ..Self::new("sharing", &rows) }
    }

    /// Transactions that commit late, or never, with positions before those that were read.
    pub fn late_commits() -> Self {
        let rows = [Sort::of(0, Sort::SLOW), Sort::of(1, 0), Sort::of(0, Sort::SLOW)];
        let trouble = Trouble { lapses: 1, ..Trouble::default() };
        Self { trouble, ..Self::new("late commits", &rows) }
    }

    /// Late commits on a key that is limited to one buffered record.
    pub fn hot_key() -> Self {
        let rows = [Sort::of(0, Sort::SLOW), Sort::of(0, 0), Sort::of(0, Sort::SLOW)];
        let trouble = Trouble { failures: 1, ..Trouble::default() };
        Self { per_key: 1, trouble, ..Self::new("hot key", &rows) }
    }

    /// Failed publishes, outages and lost confirmations.
    pub fn failures() -> Self {
        let rows = [Sort::of(0, THERE), Sort::of(0, THERE), Sort::of(1, THERE)];
        let trouble = Trouble { failures: 3, outages: 2, lost_confirms: 1, ..Trouble::default() };
        Self { trouble, ..Self::new("failures", &rows) }
    }

    /// Pages of one record, and a delayed message that becomes due after unscanned rows.
    pub fn delays() -> Self {
        let rows =
            [Sort::of(1, THERE), Sort::of(0, THERE), Sort::of(0, THERE | Sort::DELAYED), Sort::of(0, 0)];
        let trouble = Trouble { failures: 1, lapses: 1, ..Trouble::default() };
        Self { page: 1, trouble, ..Self::new("delays", &rows) }
    }

    /// Transactions that commit late while another message of their key fails.
    pub fn late_failures() -> Self {
        let rows = [Sort::of(0, Sort::SLOW), Sort::of(0, Sort::SLOW), Sort::of(1, THERE)];
        let trouble = Trouble { failures: 2, ..Trouble::default() };
        Self { page: 1, trouble, ..Self::new("late failures", &rows) }
    }

    /// A dead message parks its key, and is redriven.
    pub fn dead() -> Self {
        let rows = [Sort::of(0, THERE), Sort::of(0, THERE), Sort::of(1, Sort::SLOW)];
        let trouble = Trouble { failures: 2, redrives: 1, lapses: 1, ..Trouble::default() };
        Self { max_attempts: 1, park: true, trouble, ..Self::new("dead", &rows) }
    }

    /// A key continues once its dead letter is persisted.
    pub fn skipped() -> Self {
        let rows = [Sort::of(0, THERE), Sort::of(0, THERE)];
        let trouble = Trouble { failures: 1, redrives: 1, crashes: 1, ..Trouble::default() };
        Self { relays: 2, max_attempts: 1, trouble, ..Self::new("skipped", &rows) }
    }

    /// An attempt is persisted in advance but not made, while its lane is reset.
    pub fn taken_back() -> Self {
        let rows = [Sort::of(1, THERE), Sort::of(0, THERE), Sort::of(0, THERE)];
        let trouble = Trouble { failures: 1, redrives: 1, crashes: 1, outages: 1, ..Trouble::default() };
        Self { relays: 2, max_attempts: 1, trouble, ..Self::new("taken back", &rows) }
    }

    /// A message that crashes its relay, among harmless ones.
    pub fn killer() -> Self {
        let rows = [Sort::of(0, THERE), Sort::of(1, THERE | Sort::KILLS)];
        let trouble = Trouble { outages: 1, ..Trouble::default() };
        Self { relays: 2, trouble, ..Self::new("killer", &rows) }
    }

    /// A relay freezes during crash recovery.
    pub fn frozen_care() -> Self {
        let trouble = Trouble { crashes: 1, freezes: 1, lapses: 1, ..Trouble::default() };
        Self { relays: 2, trouble, ..Self::new("frozen care", &[Sort::of(0, THERE)]) }
    }
}
