//! How failures change the pace of a destination that mostly works.

use std::cell::Cell;
use std::time::Duration;

use posthaste::monitoring::Reach;
use posthaste::{Message, Record, RetryPolicy, State, Store};
use tokio::time::Instant;

use crate::support::*;

fn message(event_type: &str, key: usize) -> Message {
    Message::new(event_type).aggregate("key", format!("{event_type} {key}"))
}

/// Enqueues healthy messages, a number of them every 100 ms. Returns the longest time that one has waited.
async fn longest_wait(store: &TestStore, receiver: &Receiver, per_step: usize, steps: usize) -> Duration {
    let mut sent = Vec::new();
    for step in 0..steps {
        let ids = enqueue_many(store, per_step, |n| message("good", step * per_step + n));
        sent.extend(ids.into_iter().map(|id| (id, Instant::now())));
        pass(millis(100)).await;
    }
    sent.iter()
        .map(|(id, at)| receiver.delivered_at(*id).unwrap_or_else(Instant::now) - *at)
        .max()
        .unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn messages_in_the_middle_of_a_failing_backlog_are_reached_once_one_succeeds() {
    let (store, receiver) = (database(4), Receiver::failing(Reply::Status(503)));
    enqueue(&store, &many(601, |key| message(if key % 100 == 0 { "good" } else { "bad" }, key)));
    let _relay = start(relay(&store, &receiver));
    for key in 0..20 {
        enqueue_one(&store, message("live", key));
        pass(secs(1)).await;
    }
    assert_eq!(receiver.delivered().len(), 27);
}

#[tokio::test(start_paused = true)]
async fn one_message_that_always_gets_429_does_not_pause_its_target() {
    let (store, receiver) = (database(4), Receiver::failing(Reply::Status(429)));
    let bad = enqueue_one(&store, message("bad", 0));
    let _relay = start(relay(&store, &receiver));
    longest_wait(&store, &receiver, 2, 300).await;
    assert!(receiver.requests_for(bad).len() <= 15, "{}", receiver.requests_for(bad).len());
}

#[tokio::test(start_paused = true)]
async fn keys_whose_urls_get_503_do_not_slow_the_others() {
    let script = |it: &Record| {
        if it.aggregate.aggregate_id().starts_with("bad") { Reply::Status(503) } else { Reply::Slow(1) }
    };
    let (store, receiver) = (database(4), Receiver::new(script).by_event_type().with_key());
    enqueue(&store, &many(30, |key| Message::new("good").aggregate("key", format!("bad {key}"))));
    let _relay = start(relay(&store, &receiver));
    let waited = longest_wait(&store, &receiver, 1, 600).await;
    assert!(waited <= secs(10), "{waited:?}");
    receiver.answer(OK);
    within(secs(60), receiver.until_delivered(630)).await;
}

#[tokio::test(start_paused = true)]
async fn a_target_that_hangs_leaves_slots_for_another() {
    let (store, receiver) = (database(4), Receiver::failing(Reply::Slow(60)).by_event_type());
    enqueue(&store, &many(50, |key| message("bad", key)));
    let _relay = start(relay(&store, &receiver));
    let waited = longest_wait(&store, &receiver, 5, 8).await;
    assert!(waited <= millis(300), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn slow_messages_do_not_limit_the_rate_of_the_others() {
    let (store, receiver) = (database(4), Receiver::failing(Reply::Slow(60)));
    enqueue(&store, &many(8, |key| message("bad", key)));
    let _relay = start(relay(&store, &receiver));
    let waited = longest_wait(&store, &receiver, 40, 50).await;
    assert!(waited <= secs(2), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn concurrency_ramps_up_again_after_a_refused_connection() {
    let (store, receiver) = (database(4), Receiver::new(|_| Reply::Slow(1)));
    enqueue(&store, &many(1_000, keyed));
    let running = start(relay(&store, &receiver));
    pass(secs(5)).await;
    receiver.answer(Reply::Refused);
    pass(secs(3)).await;
    receiver.answer(Reply::Slow(1));
    let delivered = receiver.delivered().len();
    receiver.until_delivered(delivered + 1).await;
    assert!(running.handle.snapshot().destinations[0].in_flight <= 8);
}

#[tokio::test(start_paused = true)]
async fn any_answer_ends_the_outage_of_a_connection() {
    let (store, receiver) = (database(4), Receiver::new(|_| Reply::Refused).by_event_type());
    enqueue(&store, &many(3, |key| message("bad", key)));
    let running = start(relay(&store, &receiver));
    pass(secs(5)).await;
    receiver.answer(Reply::Status(500));
    pass(secs(15)).await;
    assert_eq!(running.handle.snapshot().report.destinations[0].outage.as_ref().unwrap().reason, "HTTP 500");
}

#[tokio::test(start_paused = true)]
async fn an_outage_ends_when_its_messages_are_blamed_dead_or_gone() {
    let is_clear = |running: &Running| {
        let report = running.handle.snapshot().report.destinations.remove(0);
        report.outage.is_none() && report.failing_targets == 0
    };
    let (store, receiver) = (database(4), Receiver::failing(Reply::Status(500)).isolating_types());
    let running = start(
        relay(&store, &receiver).retry(RetryPolicy::fixed(secs(1)).max_attempts(9)).grace_period(secs(0)),
    );
    enqueue_one(&store, message("bad", 0));
    pass(secs(3)).await;
    enqueue_one(&store, message("good", 0));
    pass(secs(2)).await;
    assert!(is_clear(&running), "another type is accepted, so its only message is at fault");
    running.stop().await;

    let (store, receiver) = (database(4), Receiver::failing(Reply::Status(500)));
    let running = start(relay(&store, &receiver).grace_period(secs(0)));
    enqueue_one(&store, message("bad", 0));
    pass(secs(20)).await;
    assert!(count(&store, State::Dead) == 1 && is_clear(&running));

    receiver.answer(Reply::Status(503));
    let id = enqueue_one(&store, message("bad", 1));
    pass(secs(20)).await;
    let cancel =
        posthaste::ops::Repair::new(posthaste::ops::Action::Cancel, posthaste::ops::Filter::by_ids([id]));
    let operations = posthaste::ops::Operations::new(std::sync::Arc::new(store.memory().clone()));
    operations.plan(&cancel, |_| {}).await.unwrap().apply_all().await.unwrap();
    pass(secs(150)).await;
    assert!(is_clear(&running));
}

#[tokio::test(start_paused = true)]
async fn a_relay_offers_its_lanes_if_many_targets_fail_but_not_if_it_is_asked_to_wait() {
    for (reply, reach) in
        [(Reply::Status(401), Reach::Unreachable), (Reply::RetryAfter(429, 60), Reach::Reachable)]
    {
        let (store, receiver) = (database(4), Receiver::new(|_| OK).by_key());
        let _relay = start(relay(&store, &receiver));
        enqueue_one(&store, message("good", 0));
        pass(secs(1)).await;
        receiver.answer(reply);
        enqueue(&store, &many(3, |key| message("bad", key)));
        pass(secs(6)).await;
        assert_eq!(store.memory().live_reports().await.unwrap()[0].report.destinations[0].reach, reach);
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_a_message_that_is_throttled_twice() {
    let (store, refusals) = (database(4), Cell::new(0));
    let script = move |it: &Record| {
        if it.event_type == "bad" && refusals.replace(refusals.get() + 1) < 2 {
            Reply::Status(503)
        } else {
            OK
        }
    };
    enqueue(&store, &[message("bad", 0), message("good", 0)]);
    assert_eq!(drain(relay(&store, &Receiver::new(script))).await.published, 2);
}

#[tokio::test(start_paused = true)]
async fn a_drain_ends_once_a_resume_has_ended_the_retry_after() {
    let (store, receiver) = (database(4), Receiver::new(|_| Reply::RetryAfter(429, 3_600)));
    enqueue(&store, &many(20, |key| message("good", key)));
    let draining = tokio::spawn(drain(relay(&store, &receiver)));
    pass(secs(600)).await;
    assert!(!draining.is_finished());

    receiver.answer(OK);
    resume(&store).await;
    assert_eq!(within(secs(15), draining).await.expect("it does not panic").published, 20);
}

#[tokio::test(start_paused = true)]
async fn an_error_after_a_resume_does_not_restore_the_retry_after() {
    let (store, receiver) = (database(4), Receiver::new(|_| Reply::RetryAfter(429, 3_600)));
    enqueue_one(&store, message("good", 0));
    let _relay = start(relay(&store, &receiver));
    pass(secs(10)).await;

    receiver.answer(Reply::Status(500));
    resume(&store).await;
    pass(secs(5)).await;
    receiver.answer(OK);
    within(secs(15), receiver.until_delivered(1)).await;
}
