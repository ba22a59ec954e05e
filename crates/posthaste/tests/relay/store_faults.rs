//! A store that fails, panics, is slow, or is unavailable for minutes.

use posthaste::{ErrorKind, FailureClass, RetryPolicy, State};
use posthaste_testkit::{ScriptedPublisher, Step};

use crate::support::*;

const DOWN: Fault = Fault::Error(ErrorKind::Unavailable);

/// Fails one call at startup and another during publishing, and checks that the relay recovers.
async fn survives(op: Op, fault: Fault) {
    let (store, publisher) = (outbox(4), ScriptedPublisher::default());
    let messages = many(60, |n| if n % 5 == 0 { keyless() } else { keyed(n % 7) });
    publisher.on(messages[7].id(), [Step::Fail(FailureClass::Failed)]);
    store.fail_once(op, fault);
    enqueue(&store, &messages[..30]);
    let running = start(
        relay(&store, &publisher).retry(RetryPolicy::fixed(secs(1))).upkeep_every(secs(1)).window_rows(10),
    );
    within(secs(20), store.until_settled()).await;
    within(secs(20), store.until(TestStore::has_failed)).await;
    store.fail_once(op, fault);
    enqueue(&store, &messages[30..]);
    within(secs(20), store.until_settled()).await;
    within(secs(20), store.until(TestStore::has_failed)).await;
    assert_exactly_once(&messages, publisher.log());
    assert!(running.handle.is_ready(), "the relay recovered from {fault:?} in {op:?}");
    let summary = within(secs(10), running.stop()).await;
    assert_eq!((summary.published, summary.retried, summary.stale), (60, 1, 0));
}

/// This happens if the row is deleted concurrently, for example.
#[tokio::test(start_paused = true)]
async fn a_message_that_disappears_during_a_read_leaves_its_key_in_order() {
    let (store, publisher) = (outbox(1), ScriptedPublisher::default());
    store.lose_next_record();
    let messages = enqueue_key(&store, "key", 100);
    let _relay = start(relay(&store, &publisher).window_rows(40).max_in_flight(4));
    within(secs(1), publisher.log().until_published(99)).await;
    assert_eq!(publisher.log().published(), messages[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_renewal_is_retried() {
    for fault in [DOWN, Fault::ErrorAfter, Fault::Panic] {
        survives(Op::Lease, fault).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_is_retried() {
    for fault in [DOWN, Fault::ErrorAfter, Fault::Panic] {
        survives(Op::Read, fault).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_settle_is_retried() {
    for fault in [DOWN, Fault::ErrorAfter, Fault::Panic] {
        survives(Op::Settle, fault).await;
    }
}

#[tokio::test(start_paused = true)]
async fn failed_maintenance_is_retried() {
    for fault in [DOWN, Fault::ErrorAfter, Fault::Panic] {
        survives(Op::Maintenance, fault).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_set_idle_is_retried() {
    for fault in [DOWN, Fault::ErrorAfter, Fault::Panic] {
        let (store, publisher) = (outbox(4), ScriptedPublisher::default());
        store.fail_always(&[Op::SetIdle], fault);
        let running = start(relay(&store, &publisher));
        pass(secs(60)).await;
        let calls = store.calls(Op::SetIdle);
        assert!((2..=70).contains(&calls), "the call is retried with backoff: {calls} calls in a minute");
        store.heal();
        within(secs(10), store.until_calls(Op::SetIdle, calls + 1)).await;
        pass(secs(10)).await;
        assert_eq!(store.calls(Op::SetIdle), calls + 1, "a successful call is not repeated");
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_stops_even_if_its_lanes_cannot_be_released() {
    for fault in [DOWN, Fault::Panic, Fault::Hang] {
        let (store, publisher) = (outbox(4), ScriptedPublisher::default());
        enqueue_keyless(&store, 5);
        store.fail_once(Op::Leave, fault);
        let running = start(relay(&store, &publisher));
        within(secs(1), store.until_settled()).await;
        let summary = within(secs(6), running.stop()).await;
        assert_eq!(summary.published, 5, "after {fault:?}");
        let next = store.other_view();
        let _next = start(relay(&next, &publisher));
        within(secs(12), next.until(|store| store.held().len() == 4)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_panicked_loop_is_restarted() {
    let (store, publisher, events) = (outbox(4), ScriptedPublisher::default(), Events::new());
    let running = start(relay(&store, &publisher).observer(events.clone()));
    for _ in 0..3 {
        pass(secs(3)).await;
        store.fail_once(Op::Notified, Fault::Panic);
        within(secs(3), store.until(TestStore::has_failed)).await;
        let ids = enqueue_keyless(&store, 10);
        within(secs(3), store.until(|store| state(store, ids[9]) == State::Processed)).await;
        assert!(running.handle.is_ready());
    }
    within(secs(1), events.until_count("loop restarted", 3)).await;
    assert_eq!(publisher.log().calls().len(), 30, "nothing was in flight, so nothing is published twice");
    assert_eq!(running.stop().await.published, 30);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_loop_remembers_a_stop_request() {
    let (store, publisher) = (outbox(4), ScriptedPublisher::default());
    let running = start(relay(&store, &publisher));
    pass(secs(3)).await;
    store.fail_once(Op::Notified, Fault::Panic);
    within(secs(3), store.until(TestStore::has_failed)).await;
    within(secs(1), running.stop()).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_loop_waits_for_settles_in_progress() {
    let (store, publisher, events) = (outbox(4), ScriptedPublisher::default(), Events::new());
    let messages = many(20, keyed);
    enqueue(&store, &messages);
    store.slow_down(Op::Settle, secs(5));
    let running = start(relay(&store, &publisher).observer(events.clone()));
    within(secs(3), store.until_calls(Op::Settle, 1)).await;
    store.fail_once(Op::Notified, Fault::Panic);
    within(secs(3), events.until_count("loop restarted", 1)).await;
    within(secs(20), store.until_settled()).await;
    assert_exactly_once(&messages, publisher.log());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_published_twice_while_outcomes_cannot_be_written() {
    let (store, publisher) = (outbox(4), ScriptedPublisher::default());
    let messages = many(300, |n| if n % 5 == 0 { keyless() } else { keyed(n % 23) });
    enqueue(&store, &messages);
    store.fail_always(&[Op::Settle], DOWN);
    let running = start(relay(&store, &publisher).window_rows(100).settle_batch(20));
    pass(secs(300)).await;
    let calls = publisher.log().calls().len();
    assert!((75..=100).contains(&calls), "about a window is published, and no more: {calls}");
    let calls = store.calls(Op::Settle);
    assert!(calls < 900, "the relay backs off: {calls} calls in 5 minutes");
    store.heal();
    within(secs(10), store.until_settled()).await;
    assert_exactly_once(&messages, publisher.log());
    assert_eq!(running.stop().await.published, 300);
}

#[tokio::test(start_paused = true)]
async fn an_unsettled_failure_blocks_its_key_until_it_is_settled() {
    let (store, publisher) = (outbox(2), ScriptedPublisher::default());
    let ids = enqueue_key(&store, 1, 4);
    publisher.on(ids[1], [Step::Fail(FailureClass::Failed)]);
    store.fail_always(&[Op::Settle], DOWN);
    let _relay = start(relay(&store, &publisher).retry(RetryPolicy::fixed(secs(5))));
    pass(secs(60)).await;
    assert_eq!(begun(publisher.log()), ids[..2], "no later message overtakes the failed one");
    store.heal();
    within(secs(20), store.until_settled()).await;
    assert_eq!(publisher.log().published(), ids);
}

#[tokio::test(start_paused = true)]
async fn the_relay_does_not_spin_while_failures_cannot_be_settled() {
    for (window, in_flight) in [(4, 1), (40, 4), (40, 16), (1_000, 10)] {
        let (store, publisher) = (outbox(2), ScriptedPublisher::default());
        // An open transaction stops the watermark, so every poll rescans all rows.
        let mut open = store.memory().begin();
        open.enqueue(&keyless()).expect("the message is valid");
        let keys: Vec<_> = (0..50).map(|key| enqueue_key(&store, key, 10)).collect();
        keys.iter().for_each(|ids| publisher.on(ids[0], [Step::Fail(FailureClass::Failed)]));
        store.fail_always(&[Op::Settle], DOWN);
        let builder = relay(&store, &publisher).window_rows(window).max_in_flight(in_flight);
        let running = start(builder.retry(RetryPolicy::fixed(secs(1))));
        let others = enqueue_keyless(&store, 3);
        pass(secs(60)).await;
        assert!(store.all_calls() < 3_000, "{} calls in a minute, window {window}", store.all_calls());
        store.heal();
        within(secs(60), store.until_settled()).await;
        assert!(others.iter().all(|id| state(&store, *id) == State::Processed));
        for ids in keys {
            assert_eq!(publish_order(publisher.log(), &ids), ids);
        }
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_store_outage_is_retried_with_backoff() {
    for fault in [DOWN, Fault::Panic] {
        let (store, publisher) = (outbox(4), ScriptedPublisher::default());
        let messages = many(200, |n| keyed(n % 23));
        enqueue(&store, &messages[..100]);
        let running = start(relay(&store, &publisher).lease(secs(6)));
        within(secs(1), store.until_settled()).await;
        store.fail_always(&Op::ALL, fault);
        enqueue(&store, &messages[100..]);
        let before = store.all_calls();
        pass(secs(300)).await;
        let calls = store.all_calls() - before;
        assert!(calls < 1_200, "{calls} calls in 5 minutes after {fault:?}");
        assert!(!running.handle.is_ready());
        store.heal();
        within(secs(10), store.until_settled()).await;
        assert_exactly_once(&messages, publisher.log());
        assert!(running.handle.is_ready());
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn store_outages_during_publishing_lose_nothing() {
    let (store, publisher) = (outbox(4), CountingPublisher::new(millis(30)));
    enqueue(&store, &many(2_000, |n| keyed(n % 40)));
    let running = start(relay(&store, &publisher).window_rows(200).max_in_flight(20));
    for _ in 0..4 {
        pass(millis(330)).await;
        store.fail_always(&Op::ALL, DOWN);
        pass(secs(4)).await;
        store.heal();
    }
    within(secs(60), store.until_settled()).await;
    assert_eq!(publisher.published("tested"), 2_000, "the lease stayed valid, so each was published once");
    assert_eq!(publisher.counts().out_of_order, []);
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_read_delays_neither_renewals_nor_publishing() {
    let (store, publisher) = (outbox(4), CountingPublisher::new(millis(100)));
    enqueue(&store, &many(600, |n| keyed(n % 10)));
    let running = start(relay(&store, &publisher).max_in_flight(10).window_rows(300).lease(secs(3)));
    within(secs(1), publisher.until_published("tested", 50)).await;
    store.slow_down(Op::Read, secs(20));
    within(secs(2), publisher.until_published("tested", 100)).await;
    pass(secs(10)).await;
    assert!(running.handle.is_ready(), "the lease is renewed");
    within(secs(300), store.until_settled()).await;
    assert_eq!(publisher.published("tested"), 600);
}

#[tokio::test(start_paused = true)]
async fn a_slow_settle_delays_neither_renewals_nor_publishing() {
    let (store, publisher) = (outbox(4), CountingPublisher::new(millis(100)));
    enqueue(&store, &many(300, |n| keyed(n % 10)));
    store.slow_down(Op::Settle, secs(20));
    let running = start(relay(&store, &publisher).max_in_flight(10).lease(secs(3)));
    within(secs(4), publisher.until_published("tested", 300)).await;
    pass(secs(10)).await;
    assert!(running.handle.is_ready(), "the lease is renewed");
    within(secs(60), store.until_settled()).await;
    assert_eq!(publisher.published("tested"), 300);
}

/// With large messages and low bandwidth, a full page cannot be read within the timeout.
#[tokio::test(start_paused = true)]
async fn pages_shrink_when_reads_time_out_on_a_slow_network() {
    let (store, publisher) = (outbox(4), ScriptedPublisher::default());
    enqueue(&store, &many(200, |n| keyed(n).payload(vec![7; 100_000])));
    store.limit_bandwidth(1_000_000, secs(5));
    let running = start(relay(&store, &publisher));
    within(secs(60), store.until_settled()).await;
    assert_eq!(running.stop().await.published, 200);
}
