//! No key waits for another, with hot keys, blocked keys, failing messages and any order of rows in the table.

use posthaste::{DeadPolicy, Destination, FailureClass, Message, RetryPolicy, State};
use posthaste_testkit::{Gate, ScriptedPublisher, Step};

use crate::support::*;

fn of_type(event_type: &str, key: impl ToString) -> Message {
    Message::new(event_type).aggregate("key", key)
}

/// Publishes a hot key and other keys. Returns how many hot messages were published before the last other message.
async fn hot_before_the_last_other(lanes: u16, others_first: bool) -> usize {
    let (store, publisher) = (outbox(lanes), CountingPublisher::new(millis(5)));
    let hot = many(50_000, |_| of_type("hot", "hot"));
    let others = many(1_000, |n| of_type("other", n / 10));
    let order = if others_first { [&others, &hot] } else { [&hot, &others] };
    order.into_iter().for_each(|messages| {
        enqueue(&store, messages);
    });
    let _relay = start(relay(&store, &publisher).max_in_flight(16).window_rows(1_000));
    within(secs(600), publisher.until_published("other", 1_000)).await;
    assert!(publisher.counts().out_of_order.is_empty(), "each key in order");
    assert_eq!(publisher.counts().max_per_key, 1, "one publish per key at a time");
    publisher.published("hot")
}

#[tokio::test(start_paused = true)]
async fn a_hot_key_enqueued_first_does_not_delay_others() {
    // The other 100 keys need 10 rounds each. If the hot key were served first, its 50,000 messages would precede them.
    let hot = hot_before_the_last_other(1, false).await;
    assert!(hot < 1_000, "{hot} hot messages were published before the last other one");
}

#[tokio::test(start_paused = true)]
async fn a_hot_key_in_one_of_many_lanes_does_not_delay_others() {
    let hot = hot_before_the_last_other(8, false).await;
    assert!(hot < 1_000, "{hot} hot messages were published before the last other one");
}

#[tokio::test(start_paused = true)]
async fn a_hot_key_enqueued_last_does_not_delay_others() {
    let hot = hot_before_the_last_other(1, true).await;
    assert!(hot < 500, "{hot} hot messages were published before the last other one");
}

#[tokio::test(start_paused = true)]
async fn a_growing_hot_key_does_not_delay_others() {
    let (store, publisher) = (outbox(2), CountingPublisher::new(millis(1)));
    enqueue(&store, &many(2_000, |_| of_type("hot", "hot")));
    let _relay = start(relay(&store, &publisher).max_in_flight(4).window_rows(100));
    for round in 1..=20 {
        enqueue(&store, &many(200, |_| of_type("hot", "hot")));
        enqueue(&store, &many(10, |n| of_type("other", format!("{round}/{n}"))));
        within(millis(500), publisher.until_published("other", round * 10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn lanes_are_served_round_robin() {
    let (store, publisher) = (outbox(8), CountingPublisher::new(millis(10)));
    enqueue(&store, &many(8_000, |n| of_type("each", n)));
    let _relay = start(relay(&store, &publisher).max_in_flight(4).window_rows(64));
    within(secs(60), publisher.until_published("each", 1_600)).await;
    let per_lane = publisher.counts().per_lane.clone();
    assert_eq!(per_lane.len(), 8, "all lanes are served: {per_lane:?}");
    assert!(per_lane.values().all(|count| *count < 400), "no lane is favoured: {per_lane:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_admitted_when_slow_keys_fill_the_window() {
    let (store, publisher, gate) = (outbox(1), ScriptedPublisher::default(), Gate::closed());
    publisher.otherwise(Step::publish_after(&gate));
    let builder = relay(&store, &publisher).window_rows(400).max_in_flight(16);
    let _relay = start(builder.publish_timeout(secs(600)));
    enqueue_key(&store, "hot", 1_000);
    within(secs(1), gate.until_waiting(1)).await;
    for slow in 0..9 {
        enqueue_key(&store, slow, 100);
    }
    within(secs(1), gate.until_waiting(10)).await;
    enqueue_one(&store, keyed("new"));
    within(secs(1), gate.until_waiting(11)).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_admitted_when_large_messages_of_a_slow_key_fill_the_window() {
    let (store, publisher, gate) = (outbox(1), ScriptedPublisher::default(), Gate::closed());
    publisher.otherwise(Step::publish_after(&gate));
    let builder = relay(&store, &publisher).window_bytes(1_000_000);
    let _relay = start(builder.publish_timeout(secs(600)));
    enqueue(&store, &many(1_000, |_| keyed("slow").payload(vec![0; 20_000])));
    within(secs(1), gate.until_waiting(1)).await;
    enqueue_one(&store, keyed("new"));
    within(secs(1), gate.until_waiting(2)).await;
}

#[tokio::test(start_paused = true)]
async fn keys_that_use_every_slot_do_not_delay_a_new_key() {
    for (keys, slots) in [(16, 16), (40, 40), (17, 16), (60, 40)] {
        let (store, publisher) = (outbox(1), CountingPublisher::new(millis(20)));
        enqueue(&store, &many(40_000, |n| of_type("hot", n % keys)));
        let _relay = start(relay(&store, &publisher).max_in_flight(slots).window_rows(1_000));
        within(secs(60), publisher.until_published("hot", 100)).await;
        enqueue_one(&store, of_type("new", "new"));
        within(secs(1), publisher.until_published("new", 1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_admitted_under_a_low_rate_limit() {
    // Backlogs that fill the window and exceed it.
    for backlog in [4_096, 20_000] {
        let (store, publisher) = (outbox(1), CountingPublisher::new(millis(5)));
        enqueue(&store, &many(backlog, |n| of_type("hot", n % 2)));
        let limited = Destination::new("limited", publisher.clone()).rate_limit(10, secs(1));
        let _relay = start(builder(&store).destination(limited).route("*", "limited"));
        within(secs(10), publisher.until_published("hot", 10)).await;
        enqueue_one(&store, of_type("new", "new"));
        within(secs(5), publisher.until_published("new", 1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_admitted_to_a_window_too_small_for_all_keys() {
    for (rows, slots) in [(2, 1), (20, 256)] {
        let (store, publisher) = (outbox(1), CountingPublisher::new(millis(20)));
        enqueue(&store, &many(20_000, |n| of_type("hot", n % 10)));
        let _relay = start(relay(&store, &publisher).max_in_flight(slots).window_rows(rows));
        within(secs(60), publisher.until_published("hot", 100)).await;
        enqueue_one(&store, of_type("new", "new"));
        within(secs(5), publisher.until_published("new", 1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocked_key_with_thousands_of_successors_starves_no_other() {
    let (store, publisher) = (outbox(1), ScriptedPublisher::default());
    let blocked = enqueue_key(&store, "blocked", 5_000);
    let others: Vec<_> = (0..50).flat_map(|key| enqueue_key(&store, key, 2)).collect();
    publisher.always(blocked[0], Step::Fail(FailureClass::Failed));
    let policy = RetryPolicy::fixed(secs(3_600)).unlimited_attempts();
    let _relay = start(relay(&store, &publisher).retry(policy).window_rows(50).max_in_flight(4));
    within(secs(1), publisher.log().until_published(others.len())).await;
    assert!(store.calls(Op::Read) < 300, "{} reads", store.calls(Op::Read));
}

#[tokio::test(start_paused = true)]
async fn many_blocked_keys_starve_no_other() {
    let (store, publisher) = (outbox(2), ScriptedPublisher::default());
    for key in 0..100 {
        let blocked = enqueue_key(&store, format!("blocked {key}"), 30);
        publisher.always(blocked[0], Step::Fail(FailureClass::Rejected));
    }
    let others: Vec<_> = (0..50).flat_map(|key| enqueue_key(&store, key, 2)).collect();
    let builder = relay(&store, &publisher).on_dead(DeadPolicy::Park).window_rows(50).max_in_flight(4);
    let _relay = start(builder);
    within(secs(2), publisher.log().until_published(others.len())).await;
    assert_eq!(count(&store, State::Dead), 100);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_failing_messages_does_not_block_a_healthy_one() {
    let (store, publisher) = (outbox(1), ScriptedPublisher::default());
    enqueue_keyless(&store, 500);
    enqueue(&store, &many(500, keyed));
    publisher.otherwise(Step::Fail(FailureClass::Failed));
    let good = enqueue_one(&store, keyed("good"));
    publisher.always(good, Step::Publish);
    let policy = RetryPolicy::exponential(secs(1), secs(300)).unlimited_attempts();
    let _relay = start(relay(&store, &publisher).retry(policy).window_rows(100).max_in_flight(10));
    within(secs(1), publisher.log().until_published(1)).await;
    let later = enqueue_one(&store, keyed("later"));
    publisher.always(later, Step::Publish);
    within(secs(1), publisher.log().until_published(2)).await;
    assert_eq!(publisher.log().published(), [good, later]);
}

#[tokio::test(start_paused = true)]
async fn failing_messages_that_are_always_due_do_not_block_healthy_ones() {
    let (store, publisher) = (outbox(1), ScriptedPublisher::default());
    enqueue_keyless(&store, 1_000);
    publisher.otherwise(Step::Fail(FailureClass::Failed));
    let policy = RetryPolicy::immediate().unlimited_attempts();
    let _relay = start(relay(&store, &publisher).retry(policy).window_rows(100).max_in_flight(10));
    for round in 1..=10 {
        let good = enqueue_one(&store, keyed(round));
        publisher.always(good, Step::Publish);
        within(secs(2), publisher.log().until_published(round)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn keys_stored_consecutively_are_published_in_parallel() {
    let (store, publisher) = (outbox(1), CountingPublisher::new(millis(10)));
    for key in 0..64 {
        enqueue(&store, &many(100, |_| of_type("each", key)));
    }
    let _relay = start(relay(&store, &publisher).max_in_flight(32).window_rows(800));
    within(secs(60), publisher.until_published("each", 6_400)).await;
    assert_eq!(publisher.counts().max_in_flight, 32, "all slots are used");
    assert!(publisher.counts().out_of_order.is_empty(), "each key in order");
    let took = publisher.counts().last_at["each"] - store.times(Op::Read)[0];
    assert!(took < secs(4), "6,400 × 10 ms in 32 slots take 2 s at best: {took:?}");
}

#[tokio::test(start_paused = true)]
async fn interleaved_keys_are_published_in_parallel_without_rereading() {
    let (store, publisher) = (outbox(4), CountingPublisher::new(millis(10)));
    enqueue(&store, &many(6_400, |n| of_type("each", n % 64)));
    let _relay = start(relay(&store, &publisher).max_in_flight(64).window_rows(2_000));
    within(secs(60), publisher.until_published("each", 6_400)).await;
    let took = publisher.counts().last_at["each"] - store.times(Op::Read)[0];
    assert!(took < millis(1_400), "6,400 × 10 ms in 64 slots take 1 s at best: {took:?}");
    assert!(store.calls(Op::Read) < 400, "{} reads for 6,400 records", store.calls(Op::Read));
}
