//! Failing settles, backpressure, and backlogs that cannot be delivered.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{
    ErrorKind, FailureCause, FailureScope, PublishError, Record, Relay, RetryPolicy, State, publish_fn,
};
use posthaste_testkit::ScriptedPublisher;
use tokio::time::Instant;

use crate::support::*;

#[tokio::test(start_paused = true)]
async fn failing_settles_make_the_relay_unready_until_they_succeed() {
    let (store, publisher) = (outbox(2), ScriptedPublisher::default());
    enqueue_keyless(&store, 5);
    store.fail_always(&[Op::Settle], Fault::Error(ErrorKind::Database));
    let running = start(relay(&store, &publisher));
    pass(secs(60)).await;
    let snapshot = running.handle.snapshot();
    assert_eq!((snapshot.ready, snapshot.store_error.as_deref()), (false, Some("settle failed: injected")));
    store.heal();
    pass(secs(5)).await;
    let snapshot = running.handle.snapshot();
    assert_eq!((snapshot.ready, snapshot.store_error), (true, None));
    assert_eq!(running.stop().await.unsettled, 0);
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_run_reports_what_it_could_not_settle() {
    let (store, publisher) = (outbox(2), ScriptedPublisher::default());
    enqueue_keyless(&store, 5);
    store.fail_always(&[Op::Settle], Fault::Error(ErrorKind::Database));
    let running = start(relay(&store, &publisher));
    pass(secs(1)).await;
    assert_eq!(running.stop().await.unsettled, 5);
    assert_eq!(within(secs(40), drain(relay(&store, &publisher))).await.unsettled, 5);
    assert_eq!(within(secs(40), run_once(relay(&store, &publisher))).await.unsettled, 5);
}

#[tokio::test(start_paused = true)]
async fn backpressure_costs_no_attempt_and_a_grace_period_can_be_turned_off() {
    let backpressure: fn(Duration, &'static str) -> PublishError = PublishError::backpressure;
    let unroutable = |_, reason| {
        PublishError::failed(reason)
            .with_scope(FailureScope::Unknown)
            .with_cause(FailureCause::Unroutable(secs(90)))
    };
    let policy = RetryPolicy::default().max_attempts(2);
    for (error, grace_period, expected) in [
        (backpressure, secs(0), State::Processed),
        (unroutable, secs(1), State::Processed),
        (unroutable, secs(0), State::Dead),
    ] {
        let (store, until) = (outbox(1), Instant::now() + secs(60));
        let (refused, other) = (enqueue_one(&store, keyed(1)), enqueue_one(&store, keyed(2)));
        let publisher = publish_fn(move |record: Arc<Record>| async move {
            if record.id == refused && Instant::now() < until { Err(error(secs(2), "full")) } else { Ok(()) }
        });
        let running = start(builder(&store).publisher(publisher).retry(policy).grace_period(grace_period));
        pass(secs(50)).await;
        assert_eq!(state(&store, other), State::Processed);
        assert_eq!(attempts(&store, refused), if expected == State::Dead { 2 } else { 0 });
        within(secs(20), store.until_settled()).await;
        assert_eq!(state(&store, refused), expected);
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn run_once_skips_blocked_rows() {
    let (store, publisher) = (outbox(1), ScriptedPublisher::default());
    enqueue_one(&store, keyed("blocked").delay(secs(3_600)));
    enqueue(&store, &many(5_000, |_| keyed("blocked").delay(secs(1))));
    enqueue_key(&store, "blocked", 5_000);
    enqueue(&store, &many(40, |n| keyed(n).delay(secs(2))));
    enqueue_key(&store, "free", 10);
    pass(secs(3)).await;
    let relay = Relay::recommended(Arc::new(store.memory().clone())).publisher(publisher);
    assert_eq!(within(secs(5), run_once(relay)).await.published, 50);
}

#[tokio::test(start_paused = true)]
async fn beyond_the_limit_of_deferred_keys_unkeyed_messages_flow_and_order_holds() {
    for store in [outbox(1), outbox(1).without_watermark()] {
        let publisher = ScriptedPublisher::default();
        // This divisor limits the relay to 73 deferred keys.
        let mut messages = many(150, |n| keyed(n).delay(secs(10)));
        messages.extend(many(150, keyed));
        messages.extend(many(5, |_| keyless()));
        enqueue(&store, &messages);
        let running = start(relay(&store, &publisher).simulated(81_920));
        within(secs(5), publisher.log().until_published(5)).await;
        within(secs(60), publisher.log().until_published(messages.len())).await;
        running.stop().await;
        assert_exactly_once(&messages, publisher.log());
    }
}
