//! The rows of the tables in `docs/retries.md` and `docs/outages.md`, and their exceptions.

use super::Blocks::{All, Nothing, Repeats};
use super::Impact::{Destination, Key};
use super::*;
use crate::publisher::FailureScope::{Target, Unknown};

const DAY: Duration = Duration::from_hours(24);
const MINUTES: Duration = Duration::from_mins(5);
const BACKOFF: RetryDelay = RetryDelay::Backoff { is_awaited: true };
const REFUSED: Impact = Impact::Target(Basis::Target, All);

fn inferred(blocks: Blocks) -> Impact {
    Impact::Target(Basis::Inferred, blocks)
}

fn unclear() -> PublishError {
    PublishError::failed("500").with_scope(Unknown)
}

fn timeout() -> PublishError {
    PublishError::unavailable("timed out").with_scope(Unknown)
}

fn throttled(scope: FailureScope) -> PublishError {
    PublishError::throttled(None, "busy").with_scope(scope)
}

#[derive(Clone, Copy, Default)]
struct Case {
    message: MessageFacts,
    target: TargetFacts,
    is_without_grace: bool,
}

impl Case {
    /// The target accepts other messages.
    fn overtaken() -> Self {
        Self {
            message: MessageFacts { blame: Blame::Overtaken, ..MessageFacts::default() },
            ..Self::default()
        }
    }

    /// The target accepts nothing.
    fn outage(outage: Duration) -> Self {
        Self { target: TargetFacts { unexplained: 100, outage, ..TargetFacts::default() }, ..Self::default() }
    }

    fn after(self, previous: Charge) -> Self {
        Self { message: MessageFacts { failures: 1, previous, ..self.message }, ..self }
    }

    fn without_grace(self) -> Self {
        Self { is_without_grace: true, ..self }
    }

    fn with(mut self, change: impl FnOnce(&mut MessageFacts, &mut TargetFacts)) -> Self {
        change(&mut self.message, &mut self.target);
        self
    }

    fn decide(self, error: &PublishError) -> Decision {
        let retry = RetryPolicy::default().max_attempts(5);
        let grace_period = if self.is_without_grace { Duration::ZERO } else { DAY };
        decide(error, self.message, self.target, Policy { retry: &retry, grace_period, is_adaptive: true })
    }
}

#[track_caller]
fn check<const N: usize>(rows: [(PublishError, Case, (Impact, u32, RetryDelay)); N]) {
    for (row, (error, case, expected)) in rows.into_iter().enumerate() {
        let Decision { impact, cost, delay, .. } = case.decide(&error);
        assert_eq!((impact, cost, delay), expected, "row {row}: {error}");
    }
}

#[test]
fn the_documented_table_holds() {
    let none = Case::default();
    let new = Case::outage(Duration::ZERO);
    let full = PublishError::backpressure(MINUTES, "full");
    let missing = || PublishError::failed("missing");
    check([
        (PublishError::failed("refused"), new, (Key, 1, RetryDelay::Policy)),
        (unclear(), Case::overtaken(), (Key, 1, RetryDelay::Policy)),
        (timeout(), Case::overtaken().after(Charge::Message), (Key, 0, BACKOFF)),
        (timeout(), Case::overtaken().without_grace(), (Key, 0, BACKOFF)),
        (timeout(), Case::overtaken().without_grace().after(Charge::Deferred), (Key, 2, RetryDelay::Policy)),
        (throttled(Unknown), Case::overtaken().without_grace(), (Key, 0, BACKOFF)),
        (unclear(), new, (inferred(Repeats), 0, RetryDelay::Policy)),
        (unclear(), Case::outage(DAY), (inferred(Nothing), 1, RetryDelay::Policy)),
        (timeout(), Case::outage(DAY).without_grace(), (inferred(All), 0, RetryDelay::Outage)),
        (throttled(Unknown), Case::outage(DAY).without_grace(), (inferred(All), 0, RetryDelay::Outage)),
        (
            throttled(Target),
            none.with(|_, it| it.can_shed = true),
            (inferred(Repeats), 0, RetryDelay::Outage),
        ),
        (throttled(Target), none, (REFUSED, 0, RetryDelay::Outage)),
        (
            full.with_scope(Target),
            Case::outage(DAY).without_grace(),
            (REFUSED, 0, RetryDelay::Fixed(MINUTES)),
        ),
        (missing().with_scope(Target), Case::overtaken(), (REFUSED, 0, RetryDelay::Policy)),
        (missing().with_scope(Target), Case::outage(DAY), (inferred(Nothing), 1, RetryDelay::Policy)),
        (
            PublishError::unavailable("refused"),
            Case::overtaken().without_grace(),
            (Destination, 0, RetryDelay::Outage),
        ),
    ]);
}

#[test]
fn a_request_that_was_overtaken_before_an_outage_is_not_charged_for_that_outage() {
    let again = Case::overtaken().without_grace().after(Charge::Deferred).with(|_, it| it.unexplained = 1);
    check([
        (timeout(), again, (Key, 0, BACKOFF)),
        (timeout(), again.with(|it, _| it.blame = Blame::Sole), (Key, 0, BACKOFF)),
        (
            timeout(),
            again.with(|it, _| (it.blame, it.failures) = (Blame::Sole, 2)),
            (Key, 2, RetryDelay::Policy),
        ),
        (timeout(), again.with(|_, it| (it.unexplained, it.is_unreachable) = (0, true)), (Key, 0, BACKOFF)),
        (timeout(), again.with(|it, _| it.blame = Blame::Proven), (Key, 2, RetryDelay::Policy)),
    ]);
}

#[test]
fn overload_is_congestion_and_so_is_a_blamed_failure() {
    use Congestion::{BlamedFailure, Failure, Throttling};
    let congestion = |case: Case| {
        [timeout(), throttled(Unknown), throttled(Target), unclear()].map(|it| case.decide(&it).congestion)
    };
    assert_eq!(congestion(Case::default()), [Some(Failure), Some(Failure), Some(Throttling), None]);
    assert_eq!(
        congestion(Case::overtaken()),
        [Some(BlamedFailure), Some(BlamedFailure), Some(Throttling), None]
    );
}

#[test]
fn without_a_grace_period_a_failure_counts_at_once_unless_another_relay_may_succeed() {
    let outage = Case::outage(Duration::ZERO).without_grace();
    check([
        (unclear(), outage, (inferred(Nothing), 1, RetryDelay::Policy)),
        (unclear(), outage.with(|_, it| it.awaits_peer = true), (inferred(Repeats), 0, RetryDelay::Policy)),
    ]);
}

#[test]
fn a_denial_is_charged_only_if_its_own_target_accepts_others() {
    let lone = Case::default().with(|it, _| it.is_lone = true);
    let denied = |error: PublishError| error.with_hint(FailureHint::Denied);
    check([
        (unclear(), lone, (Key, 1, RetryDelay::Policy)),
        (denied(unclear()), lone, (inferred(Repeats), 0, RetryDelay::Policy)),
        (denied(timeout()), Case::overtaken().after(Charge::Message), (Key, 1, RetryDelay::Policy)),
        (denied(timeout()), Case::outage(DAY).without_grace(), (inferred(All), 0, RetryDelay::Outage)),
    ]);
}

#[test]
fn refused_credentials_are_an_outage_until_the_rotation_is_overdue_or_disproved() {
    let error =
        || PublishError::unavailable("401").with_scope(Target).with_hint(FailureHint::Rotating(MINUTES));
    let again = Case::overtaken().without_grace().after(Charge::Target);
    check([
        (error(), again, (REFUSED, 0, RetryDelay::Outage)),
        (error(), again.with(|it, _| it.blame = Blame::Proven), (Key, 1, RetryDelay::Policy)),
        (error(), Case::outage(MINUTES).without_grace(), (inferred(Nothing), 1, RetryDelay::Policy)),
        (error(), Case::outage(MINUTES), (inferred(Repeats), 0, RetryDelay::Policy)),
    ]);
}

#[test]
fn a_grace_period_of_the_publisher_replaces_that_of_the_relay() {
    let hint = |error: PublishError| error.with_scope(Unknown).with_hint(FailureHint::GracePeriod(MINUTES));
    let over = Case::outage(MINUTES).with(|_, it| it.refused = MINUTES);
    let young = PublishError::within_grace_period(Duration::ZERO, "unroutable");
    check([
        (hint(unclear()), Case::overtaken(), (Key, 0, RetryDelay::Fixed(GRACE_DELAYS.0))),
        (hint(unclear()), Case::overtaken().without_grace(), (Key, 1, RetryDelay::Policy)),
        (hint(unclear()), over, (Key, 1, RetryDelay::Policy)),
        (hint(young), over, (inferred(Repeats), 0, RetryDelay::Fixed(GRACE_DELAYS.1))),
    ]);
}

#[test]
fn an_error_that_may_mean_a_quota_is_judged_as_usual_after_its_period() {
    let quota = || unclear().with_hint(FailureHint::Quota(MINUTES));
    let is_over = |message: &mut MessageFacts, _: &mut TargetFacts| message.over_quota = MINUTES;
    check([
        (quota(), Case::overtaken(), (Key, 0, RetryDelay::Awaited(GRACE_DELAYS.0))),
        (quota(), Case::overtaken().without_grace(), (Key, 1, RetryDelay::Policy)),
        (quota(), Case::overtaken().with(is_over), (Key, 1, RetryDelay::Policy)),
        (quota(), Case::outage(MINUTES).with(is_over), (inferred(Repeats), 0, RetryDelay::Policy)),
    ]);
}
