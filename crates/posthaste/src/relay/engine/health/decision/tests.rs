use super::*;

fn unclear(error: PublishError, cause: FailureCause) -> PublishError {
    error.with_scope(FailureScope::Unknown).with_cause(cause)
}

fn facts(is_own: bool, is_overdue: bool) -> Facts {
    let (facts, _) = Facts::by_class(0, &PublishError::failed("any"));
    Facts { blame: if is_own { Blame::Fresh } else { Blame::None }, is_own, is_overdue, ..facts }
}

#[test]
fn attempts_follow_one_rule() {
    let second = Duration::from_secs(1);
    let of_target = |error: PublishError| error.with_scope(FailureScope::Target);

    // The cost during an outage, while other messages succeed, and after the grace period.
    for (error, expected) in [
        (unclear(PublishError::failed("500"), FailureCause::Error), [0, 1, 1]),
        (unclear(PublishError::failed("401"), FailureCause::Denied), [0, 1, 1]),
        (unclear(PublishError::failed("handler timed out"), FailureCause::Timeout), [0, 1, 1]),
        (unclear(PublishError::unavailable("timed out"), FailureCause::Timeout), [0, 1, 0]),
        (unclear(PublishError::unavailable("closed"), FailureCause::Disconnected), [0, 1, 0]),
        (unclear(PublishError::unavailable("a listed status"), FailureCause::Busy), [0, 0, 0]),
        (unclear(PublishError::throttled(None, "502"), FailureCause::Busy), [0, 0, 0]),
        (of_target(PublishError::throttled(None, "429")), [0, 0, 0]),
        (
            of_target(PublishError::backpressure(second, "unconfirmed")).with_cause(FailureCause::Timeout),
            [0, 0, 0],
        ),
        (of_target(PublishError::failed("no such topic")), [0, 0, 1]),
        (unclear(PublishError::failed("unroutable"), FailureCause::Unroutable(second)), [0, 0, 1]),
    ] {
        let cases = [facts(false, false), facts(true, false), facts(false, true)];
        assert_eq!(cases.map(|facts| facts.cost(&error, true)), expected, "{error}");
    }
}

#[test]
fn an_error_without_a_scope_is_judged_by_its_class() {
    for (error, cost) in [
        (PublishError::failed("bug"), 1),
        (PublishError::rejected("too large"), 1),
        (PublishError::unavailable("refused"), 0),
        (PublishError::backpressure(Duration::ZERO, "full"), 0),
    ] {
        assert_eq!(Facts::by_class(0, &error).1, cost, "{error}");
    }
}

#[test]
fn a_failure_that_uses_no_attempt_waits_ten_seconds_at_most_or_as_long_as_the_target_asks() {
    let hourly = RetryPolicy::fixed(Duration::from_hours(1));
    let error = || unclear(PublishError::failed("500"), FailureCause::Error);
    let after = |error, cost| match facts(false, false).verdict(
        &error,
        cost,
        &hourly,
        &mut fastrand::Rng::with_seed(1),
    ) {
        Verdict::Store { after, .. } => after.as_secs(),
        Verdict::Requeue => panic!("a single record is stored"),
    };

    assert_eq!([after(error(), 0), after(error(), 1)], [10, 3_600]);
    assert_eq!(after(error().with_retry_after(Duration::from_mins(1)), 0), 60);
}
