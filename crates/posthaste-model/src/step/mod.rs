//! The steps, each of which happens at once; between any two of them everything else may happen.

mod lease;
mod process;
mod publish;
mod read;
mod settle;
mod table;

use self::read::Kind;
use crate::scenario::Scenario;
use crate::state::{RELAYS, ROWS, State};

/// An atomic step. Its fields are the indexes of a relay, a row, or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    /// A producer inserts a message, which assigns its position.
    Insert(usize),
    /// The producer commits.
    Commit(usize),
    /// The producer rolls back.
    RollBack(usize),
    /// A scheduled message becomes due.
    Due(usize),
    /// An operator redrives a dead message.
    Redrive(usize),
    /// Retention cleanup purges a message.
    Upkeep(usize),
    /// A relay's lease expires in the database.
    LeaseOver(usize),
    /// The database executes a lease renewal.
    Lease(usize),
    /// The relay receives the renewal's response.
    Grant(usize),
    /// The relay's own deadline passes.
    Deadline(usize),
    /// The relay is asked to stop.
    Stop(usize),
    /// The relay releases all its lanes.
    Leave(usize),
    /// The database executes a read.
    Read(usize),
    /// The relay reads keys that have deferred records.
    Refill(usize),
    /// The relay rescans a lane from its start.
    Sweep(usize),
    /// The relay admits a page to its buffer.
    TakeIn(usize),
    /// The relay persists an attempt in advance.
    BeginAttempt(usize, usize),
    /// The relay starts publishing a record.
    Publish(usize, usize),
    /// The record reaches the destination.
    Arrive(usize, usize),
    /// The relay receives the destination's confirmation.
    Confirm(usize, usize),
    /// The confirmation is lost, which counts as a failure.
    LoseConfirm(usize, usize),
    /// The destination refuses the record.
    Fail(usize, usize),
    /// The destination cannot be reached.
    Unavailable(usize, usize),
    /// The relay dead-letters a record that has no attempts left.
    GiveUpUntried(usize, usize),
    /// The relay persists its outcomes.
    Settle(usize),
    /// The relay persists its outcomes, but the response is lost.
    LoseAnswer(usize),
    /// The relay is killed.
    Crash(usize),
    /// The record being published crashes the relay.
    DieOf(usize, usize),
    /// The relay freezes.
    Freeze(usize),
    /// The relay resumes after a freeze.
    Thaw(usize),
    /// A new process replaces a relay that has ended.
    Start(usize),
}

/// A scenario at one moment.
pub(crate) struct At<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) state: &'a mut State,
}

impl Step {
    /// Takes the step. `false`: it is not possible now, or changes nothing; then nothing was changed.
    pub(crate) fn take(self, scenario: &Scenario, state: &mut State) -> bool {
        let at = &mut At { scenario, state };
        match self {
            Self::Insert(row) => at.insert(row),
            Self::Commit(row) => at.commit(row),
            Self::RollBack(row) => at.roll_back(row),
            Self::Due(row) => at.due(row),
            Self::Redrive(row) => at.redrive(row),
            Self::Upkeep(row) => at.upkeep(row),
            Self::LeaseOver(relay) => at.lease_over(relay),
            Self::Lease(relay) => at.lease(relay),
            Self::Grant(relay) => at.grant(relay),
            Self::Deadline(relay) => at.deadline(relay),
            Self::Stop(relay) => at.stop(relay),
            Self::Leave(relay) => at.leave(relay),
            Self::Read(relay) => at.read(relay, Kind::Tail),
            Self::Refill(relay) => at.read(relay, Kind::Refill),
            Self::Sweep(relay) => at.read(relay, Kind::Sweep),
            Self::TakeIn(relay) => at.take_in(relay),
            Self::BeginAttempt(relay, row) => at.begin_attempt(relay, row),
            Self::Publish(relay, row) => at.publish(relay, row),
            Self::Arrive(relay, row) => at.arrive(relay, row),
            Self::Confirm(relay, row) => at.confirm(relay, row),
            Self::LoseConfirm(relay, row) => at.lose_confirm(relay, row),
            Self::Fail(relay, row) => at.fail(relay, row),
            Self::Unavailable(relay, row) => at.unavailable(relay, row),
            Self::GiveUpUntried(relay, row) => at.give_up_untried(relay, row),
            Self::Settle(relay) => at.settle(relay, true),
            Self::LoseAnswer(relay) => at.settle(relay, false),
            Self::Crash(relay) => at.crash(relay),
            Self::DieOf(relay, row) => at.die_of(relay, row),
            Self::Freeze(relay) => at.freeze(relay),
            Self::Thaw(relay) => at.thaw(relay),
            Self::Start(relay) => at.start(relay),
        }
    }

    /// What producers, the operator, upkeep and time do to a row.
    pub(crate) const OF_ROW: [fn(usize) -> Self; 6] =
        [Self::Insert, Self::Commit, Self::RollBack, Self::Due, Self::Redrive, Self::Upkeep];

    /// What a relay does to a record, the last things first.
    pub(crate) const OF_RECORD: [fn(usize, usize) -> Self; 9] = [
        Self::Confirm,
        Self::Arrive,
        Self::DieOf,
        Self::GiveUpUntried,
        Self::BeginAttempt,
        Self::Publish,
        Self::LoseConfirm,
        Self::Fail,
        Self::Unavailable,
    ];

    /// What a relay does of itself, and what happens to it.
    pub(crate) const OF_RELAY: [fn(usize) -> Self; 16] = [
        Self::Settle,
        Self::Grant,
        Self::TakeIn,
        Self::Lease,
        Self::Read,
        Self::Refill,
        Self::Sweep,
        Self::Leave,
        Self::LeaseOver,
        Self::Start,
        Self::Thaw,
        Self::Deadline,
        Self::Stop,
        Self::LoseAnswer,
        Self::Crash,
        Self::Freeze,
    ];

    /// Every step that there is for a scenario.
    pub(crate) fn all(scenario: &Scenario, steps: &mut Vec<Self>) {
        let (relays, rows) = (scenario.relays.min(RELAYS), scenario.rows.len().min(ROWS));
        for row in 0..rows {
            steps.extend(Self::OF_ROW.iter().map(|step| step(row)));
        }
        for relay in 0..relays {
            steps.extend(Self::OF_RELAY.iter().map(|step| step(relay)));
            for row in 0..rows {
                steps.extend(Self::OF_RECORD.iter().map(|step| step(relay, row)));
            }
        }
    }
}

/// Takes one off a count of what may go wrong. `false`: there is none left.
pub(crate) fn spend(left: &mut u8) -> bool {
    let any = *left > 0;
    *left = left.saturating_sub(1);
    any
}
