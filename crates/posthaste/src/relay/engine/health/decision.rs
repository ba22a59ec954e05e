//! What a failure means: who waits, what it costs, and for how long. `docs/retries.md` has the table.

use std::time::Duration;

use super::breaker::{Basis, Blocks};
use super::concurrency::Congestion;
use crate::internal::backoff::exponential;
use crate::publisher::{FailureClass, FailureHint, FailureScope, PublishError};
use crate::relay::group::Blame;
use crate::retry::RetryPolicy;

/// When this many messages, or targets, fail and none succeeds, all of them are assumed to fail.
pub(super) const FAILURES_FOR_OUTAGE: usize = 3;
/// The same for errors that often concern one kind of message: those of the class `Failed`, and those of a selective
/// target. Trying each key once lets the other kinds through.
const ERRORS_FOR_OUTAGE: usize = 16_384;
/// A drain waits for a message that timed out or was throttled until it has failed this often.
const AWAITED_FAILURES: u32 = 6;
/// The shortest and longest delay within a publisher's own grace period.
const GRACE_DELAYS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));

/// The settings that apply to a record.
#[derive(Debug, Clone, Copy)]
pub(super) struct Policy<'a> {
    pub(super) retry: &'a RetryPolicy,
    pub(super) grace_period: Duration,
    /// Whether the concurrency follows the load.
    pub(super) is_adaptive: bool,
}

impl Policy<'_> {
    /// Whether grace periods apply, including those of the publisher.
    fn has_grace(self) -> bool {
        !self.grace_period.is_zero()
    }
}

/// What is known about a message that has failed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct MessageFacts {
    /// What its own target has accepted.
    pub(super) blame: Blame,
    /// Other targets accept records, and it is the only one of its target that fails.
    pub(super) is_lone: bool,
    /// The number of its earlier failures.
    pub(super) failures: u32,
    /// The number of its counted attempts.
    pub(super) attempts: u32,
    /// How long its failures may have meant an exceeded quota, while no retry has succeeded.
    pub(super) over_quota: Duration,
    pub(super) previous: Charge,
}

/// How a message's failure was charged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Charge {
    #[default]
    Target,
    /// The failure is not counted yet. It counts later if the next failure is the message's own.
    Deferred,
    Message,
}

/// What is known about the target of a message that has failed.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct TargetFacts {
    /// The messages that have failed since it accepted one, other than those that were blamed.
    pub(super) unexplained: usize,
    /// How many recent failures have turned out to be the messages' own.
    pub(super) poison: usize,
    /// How long it has accepted nothing.
    pub(super) outage: Duration,
    /// How long it has failed with errors for which the publisher sets a grace period.
    pub(super) refused: Duration,
    /// A connection to the destination has failed, and it has not answered since.
    pub(super) is_unreachable: bool,
    /// Only the message's key uses it.
    pub(super) is_of_key: bool,
    /// Its concurrency limit can be lower than it was when this request started.
    pub(super) can_shed: bool,
    /// Another relay may succeed, and is about to get the lanes.
    pub(super) awaits_peer: bool,
}

/// What must wait after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Impact {
    Key,
    Target(Basis, Blocks),
    Destination,
}

/// When the message is tried again. A longer delay that the destination asked for always applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RetryDelay {
    /// It waits in memory, for a probe to succeed.
    Outage,
    /// The delay of the retry policy. With this and the following delays, the message waits in the table.
    Policy,
    Fixed(Duration),
    /// A fixed delay that a drain waits for.
    Awaited(Duration),
    /// A delay that grows with its failures.
    Backoff {
        is_awaited: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) impact: Impact,
    /// The attempts to count.
    pub(super) cost: u32,
    pub(super) delay: RetryDelay,
    pub(super) charge: Charge,
    /// The class that the error is treated as.
    pub(super) class: FailureClass,
    pub(super) congestion: Option<Congestion>,
}

/// Whether an error may only mean that there are too many requests at once.
pub(super) fn may_be_busy(error: &PublishError, policy: Policy<'_>) -> bool {
    let is_throttled = matches!(error.class(), FailureClass::Throttled { .. });
    policy.is_adaptive && is_throttled && error.scope().is_some() && error.retry_after().is_none()
}

/// What an error says about the load. Unless it names the target or a delay, it can come from a faulty gateway.
pub(super) fn congestion_of(error: &PublishError) -> Congestion {
    let is_vague = error.scope() == Some(FailureScope::Unknown) && error.retry_after().is_none();
    if is_vague { Congestion::Failure } else { Congestion::Throttling }
}

/// An error, with its hint applied.
struct Symptom {
    class: FailureClass,
    scope: Option<FailureScope>,
    is_denied: bool,
    /// The delay of an error that never counts.
    exempt: Option<RetryDelay>,
}

impl Symptom {
    fn of(error: &PublishError, message: MessageFacts, target: TargetFacts, policy: Policy<'_>) -> Self {
        let class = error.class();
        let scope = error.scope().filter(|_| class != FailureClass::Rejected);
        let exempt = error.uncounted_retry(policy.grace_period).map(RetryDelay::Fixed);
        let plain = Self { class, scope, is_denied: false, exempt };

        let is_blamed_again = message.blame > Blame::None && message.previous == Charge::Message;
        let is_guilty = message.blame == Blame::Proven || is_blamed_again;
        match error.hint().filter(|_| scope.is_some()) {
            Some(FailureHint::Denied) => Self { is_denied: true, ..plain },
            Some(FailureHint::Rotating(period)) if is_guilty || target.outage >= period => Self {
                class: FailureClass::Failed,
                scope: Some(FailureScope::Unknown),
                is_denied: true,
                ..plain
            },
            Some(FailureHint::GracePeriod(period)) if policy.has_grace() => {
                let applies = plain.exempt.is_some() || target.refused < period;
                let delay = (target.refused / 4).clamp(GRACE_DELAYS.0, GRACE_DELAYS.1);
                let exempt = applies.then_some(RetryDelay::Fixed(delay));
                Self { scope: scope.filter(|_| applies), exempt, ..plain }
            }
            Some(FailureHint::Quota(period)) if policy.has_grace() && message.over_quota < period => {
                let delay = exponential(GRACE_DELAYS.0, message.failures, GRACE_DELAYS.1);
                Self { exempt: Some(RetryDelay::Awaited(delay)), ..plain }
            }
            _ => plain,
        }
    }

    /// The class for the breaker. Under a quota, a drain waits for the breaker as it does during throttling.
    fn treated_as(&self) -> FailureClass {
        match self.exempt {
            Some(RetryDelay::Awaited(_)) => FailureClass::Throttled { retry_after: None },
            _ => self.class,
        }
    }

    fn is_outage(&self) -> bool {
        matches!(self.class, FailureClass::Unavailable | FailureClass::Throttled { .. })
    }

    /// Whether too many simultaneous requests may have caused it.
    fn may_be_load(&self, policy: Policy<'_>) -> bool {
        policy.is_adaptive && self.is_outage() && !self.is_denied
    }

    fn counts_if_blamed(&self, policy: Policy<'_>) -> bool {
        match self.class {
            FailureClass::Failed | FailureClass::Rejected => self.exempt.is_none(),
            FailureClass::Unavailable => self.is_denied || !policy.has_grace(),
            FailureClass::Throttled { .. } => false,
        }
    }

    fn is_blamed(&self, message: MessageFacts, target: TargetFacts) -> bool {
        let is_throttled = matches!(self.class, FailureClass::Throttled { .. });
        match self.scope {
            None => !self.is_outage(),
            // Probes resume such a key sooner than a backoff would.
            _ if is_throttled && target.is_of_key => false,
            // A receiver can also rate-limit a single message, again and again.
            Some(FailureScope::Target) => {
                is_throttled && message.failures > 0 && message.blame >= Blame::Overtaken
            }
            Some(FailureScope::Unknown) => {
                let fails_alone = message.is_lone && !is_throttled && !self.is_denied;
                message.blame > Blame::None || fails_alone
            }
        }
    }
}

/// Charges a failure to the smallest scope that explains it.
pub(super) fn decide(
    error: &PublishError,
    message: MessageFacts,
    target: TargetFacts,
    policy: Policy<'_>,
) -> Decision {
    let symptom = Symptom::of(error, message, target, policy);
    let may_be_load = symptom.may_be_load(policy);
    let congestion =
        (may_be_load && congestion_of(error) == Congestion::Failure).then_some(Congestion::BlamedFailure);
    let free = Decision {
        impact: Impact::Key,
        cost: 0,
        delay: symptom.exempt.unwrap_or(RetryDelay::Policy),
        charge: Charge::Message,
        class: symptom.treated_as(),
        congestion,
    };

    if symptom.is_blamed(message, target) {
        return charge_message(&symptom, message, target, policy, free);
    }
    if symptom.scope.is_some() {
        return charge_target(error, &symptom, message, target, policy, free);
    }
    Decision { impact: Impact::Destination, delay: RetryDelay::Outage, charge: Charge::Target, ..free }
}

/// Decides about a failure that the message has caused. `free` is the decision that counts no attempt.
fn charge_message(
    symptom: &Symptom,
    message: MessageFacts,
    target: TargetFacts,
    policy: Policy<'_>,
    free: Decision,
) -> Decision {
    let backoff = RetryDelay::Backoff { is_awaited: message.failures + 1 < AWAITED_FAILURES };
    let is_owed = message.previous == Charge::Deferred
        && symptom.scope.is_some()
        && !policy.retry.is_exhausted(message.attempts.saturating_add(1));

    // A restart of the server also loses requests that later ones overtake, so one such failure is not enough. Behind a
    // proxy, the retry fails in the same way during the restart, but other messages then fail too.
    let others_fail = target.is_unreachable || (message.blame == Blame::Overtaken && target.unexplained > 0);
    let is_shared = others_fail && message.blame < Blame::Proven && !symptom.is_denied;

    // The last answers of a server that has stopped can also arrive after its first failure.
    let may_be_shutdown = message.blame == Blame::Sole && message.failures == 1 && !symptom.is_denied;
    let is_new = message.failures == 0 || may_be_shutdown;

    match (symptom.counts_if_blamed(policy), symptom.is_outage()) {
        (true, true) if is_new || is_shared => Decision { delay: backoff, charge: Charge::Deferred, ..free },
        (true, _) => Decision { cost: 1 + u32::from(is_owed), ..free },
        (false, true) => Decision { delay: backoff, ..free },
        (false, false) => free,
    }
}

/// Decides about a failure that the target may have caused. `free` is the decision that counts no attempt.
fn charge_target(
    error: &PublishError,
    symptom: &Symptom,
    message: MessageFacts,
    target: TargetFacts,
    policy: Policy<'_>,
    free: Decision,
) -> Decision {
    let is_outage = symptom.is_outage();
    let is_scope_unknown = symptom.scope == Some(FailureScope::Unknown);
    let could_count = symptom.counts_if_blamed(policy);
    let is_overdue = target.outage >= policy.grace_period;
    let counts = could_count && !is_outage && is_overdue && !target.awaits_peer;
    let is_deferred = message.failures == 0 && is_scope_unknown && could_count && !counts;

    let is_cheap = symptom.class == FailureClass::Failed && error.retry_after().is_none();
    // Several failures were the messages' own, so further ones suggest neither an outage nor overload.
    let is_selective = target.poison >= FAILURES_FOR_OUTAGE;
    let needed = if is_cheap || is_selective { ERRORS_FOR_OUTAGE } else { FAILURES_FOR_OUTAGE };
    let (basis, blocks) = match symptom.scope {
        _ if counts => (Basis::Inferred, Blocks::Nothing),
        // Fewer simultaneous requests may be all that the target asks for.
        Some(FailureScope::Target) if !(target.can_shed && may_be_busy(error, policy)) => {
            (Basis::Target, Blocks::All)
        }
        _ if target.unexplained >= needed => (Basis::Inferred, Blocks::All),
        _ => (Basis::Inferred, Blocks::Repeats),
    };

    let doubts_overload = is_scope_unknown && (!symptom.may_be_load(policy) || is_selective);
    Decision {
        impact: Impact::Target(basis, blocks),
        cost: counts.into(),
        delay: if is_outage { RetryDelay::Outage } else { free.delay },
        charge: if is_deferred { Charge::Deferred } else { Charge::Target },
        class: free.class,
        congestion: if doubts_overload { free.congestion } else { Some(congestion_of(error)) },
    }
}

#[cfg(test)]
mod tests;
