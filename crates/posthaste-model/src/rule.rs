//! The rules of the protocol that can be left out.

/// A protocol rule that a scenario can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// A settle presents the lane's token, and writes nothing if the token is outdated.
    FenceOnSettle,
    /// Persisting an attempt is fenced in the same way as a settle.
    FenceOnBeginAttempt,
    /// Every change of owner increments the token.
    TokenIsRaised,
    /// Only free lanes are acquired.
    TakeFreeLanes,
    /// The relay's own deadline is counted on a monotonic clock from before the renewal was sent.
    DeadlineByMonotonicClock,
    /// A renewal response that arrives after the deadline is ignored.
    LateAnswerIsNoGrant,
    /// After a freeze, the relay checks its deadline before it starts any work.
    LookAtDeadlineAfterFreeze,
    /// A lane is released only when none of its records is buffered.
    GiveBackWhenDone,
    /// A relay deregisters only when no publish is in flight.
    LeaveWhenDone,
    /// A message is settled as processed after the destination confirmed it.
    SettleAfterConfirm,
    /// A settle without a response is repeated.
    SettleAgain,
    /// An outage counts no attempt.
    OutageCountsNothing,
    /// No read starts while an unused attempt is being reverted.
    NoReadWhileReleasing,
    /// Each key has at most one record in flight.
    OneOfAKey,
    /// After a failure, its key waits until the outcome is persisted.
    KeyWaitsForSettle,
    /// A failure evicts only the later records of its key.
    DropOnlyBehindFailed,
    /// A key's records are not admitted from a page that was read before its failure was persisted.
    KeyClosedForRead,
    /// A page that was read before its lane was reset is not admitted.
    PageOfThisHold,
    /// A read omits records that follow a scheduled record of their key.
    HeldBackHidesLater,
    /// Records that follow a scheduled record are deferred, and read once it is settled.
    BehindHeldBackIsUnread,
    /// Records that a read skipped because their key was blocked or at its limit are deferred too.
    PassedOverIsUnread,
    /// A due record is admitted only after all earlier positions were scanned.
    DueAfterLook,
    /// Reads resume no later than the visibility watermark.
    ReadFromFirmPosition,
    /// The watermark is required even with periodic sweeps from the start of the lane.
    FirmPositionBesidesSweeps,
    /// After a redrive, the lane is read from its start.
    RevisionStartsAnew,
    /// Only committed rows are read.
    ReadCommitted,
    /// Only processed rows are purged.
    PurgeProcessedOnly,
    /// Lanes taken over from a crashed relay start in crash recovery.
    CareAfterCrash,
    /// A record in crash recovery is published alone.
    CareAlone,
}

impl Rule {
    /// Every rule.
    pub const ALL: [Self; 29] = [
        Self::FenceOnSettle,
        Self::FenceOnBeginAttempt,
        Self::TokenIsRaised,
        Self::TakeFreeLanes,
        Self::DeadlineByMonotonicClock,
        Self::LateAnswerIsNoGrant,
        Self::LookAtDeadlineAfterFreeze,
        Self::GiveBackWhenDone,
        Self::LeaveWhenDone,
        Self::SettleAfterConfirm,
        Self::SettleAgain,
        Self::OutageCountsNothing,
        Self::NoReadWhileReleasing,
        Self::OneOfAKey,
        Self::KeyWaitsForSettle,
        Self::DropOnlyBehindFailed,
        Self::KeyClosedForRead,
        Self::PageOfThisHold,
        Self::HeldBackHidesLater,
        Self::BehindHeldBackIsUnread,
        Self::PassedOverIsUnread,
        Self::DueAfterLook,
        Self::ReadFromFirmPosition,
        Self::FirmPositionBesidesSweeps,
        Self::RevisionStartsAnew,
        Self::ReadCommitted,
        Self::PurgeProcessedOnly,
        Self::CareAfterCrash,
        Self::CareAlone,
    ];
}
