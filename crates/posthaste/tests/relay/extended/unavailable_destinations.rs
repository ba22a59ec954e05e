//! An unavailable or slow destination delays other destinations only as far as key order requires.

use posthaste::{Destination, FailureClass, Message, State};
use posthaste_test_macros::tier;
use posthaste_testkit::{Call, End, Gate, PublishLog, ScriptedPublisher, Step};

use crate::support::*;

const UNAVAILABLE: Step = Step::Fail(FailureClass::Unavailable);

fn assert_in_order(log: &PublishLog) {
    let mut last = std::collections::HashMap::new();
    let is_published = |call: &&Call| matches!(call.end, Some((End::Published, _)));
    for call in log.calls().iter().filter(is_published) {
        let before = last.insert(call.key.clone(), call.position);
        assert!(before < Some(call.position), "in order: {call:?}");
    }
}

/// An outbox with a visibility watermark, and one without.
fn both_stores(lanes: u16) -> [TestStore; 2] {
    [outbox(lanes), outbox(lanes).without_watermark()]
}

#[tokio::test(start_paused = true)]
async fn a_large_backlog_for_an_unavailable_destination_blocks_no_other() {
    for store in both_stores(4) {
        let two = Two::default();
        two.a.otherwise(UNAVAILABLE);
        let backlog = enqueue_many(&store, 20_000, |index| to_a().aggregate("backlog", index % 5_000));
        let healthy = enqueue_many(&store, 1_000, |index| to_b().aggregate("healthy", index % 100));
        let running = start(two.relay(&store));
        within(secs(30), two.b.log().until_published(1_000)).await;
        assert_eq!(publish_order(two.b.log(), &healthy).len(), 1_000);
        let snapshot = running.handle.snapshot();
        assert!(snapshot.queued + snapshot.unsettled <= 4_096, "{snapshot:?}");
        let late = enqueue_one(&store, to_b().aggregate("healthy", 1));
        within(secs(2), store.until(|store| state(store, late) == State::Processed)).await;
        assert!(backlog.iter().step_by(500).all(|id| attempts(&store, *id) == 0), "no attempt is counted");
        two.a.otherwise(Step::Publish);
        within(secs(120), store.until_settled()).await;
        running.stop().await;
        assert_in_order(two.a.log());
        assert_eq!(two.a.log().published().len(), 20_000, "each once");
    }
}

/// Records queued after one for another destination count against that destination's quota until it is published.
#[tokio::test(start_paused = true)]
async fn keys_that_switch_to_an_unavailable_destination_leave_capacity_for_the_other() {
    let (store, two, gate) = (outbox(4), Two::default(), Gate::closed());
    two.a.otherwise(UNAVAILABLE);
    two.b.otherwise(Step::publish_after(&gate));
    // Half of the keys begin with one for the other destination.
    enqueue_many(&store, 64 * 64, |index| {
        let message = if index < 32 { to_b() } else { to_a() };
        message.aggregate("key", index % 64)
    });
    enqueue_many(&store, 1_000, |index| to_b().aggregate("healthy", index % 100));
    let running = start(two.relay(&store));
    within(secs(1), gate.until_waiting(32)).await;
    pass(millis(50)).await;
    gate.open();
    within(secs(10), two.b.log().until_published(1_032)).await;
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn four_unavailable_destinations_do_not_block_a_fifth() {
    for store in both_stores(4) {
        let (unavailable, healthy) = (ScriptedPublisher::default(), ScriptedPublisher::default());
        unavailable.otherwise(UNAVAILABLE);
        let mut relay = builder(&store).destination(Destination::new("e", healthy.clone())).route("e", "e");
        for name in ["a", "b", "c", "d"] {
            relay = relay.destination(Destination::new(name, unavailable.clone())).route(name, name);
            enqueue_many(&store, 1_000, |index| Message::new(name).aggregate(name, index));
        }
        let running = start(relay);
        within(secs(30), store.until(|store| store.records_read() >= 4_000)).await;
        for count in 1..=20 {
            enqueue_many(&store, 50, |index| Message::new("e").aggregate("healthy", index % 10));
            within(secs(2), healthy.log().until_published(count * 50)).await;
        }
        running.stop().await;
    }
}

/// Without a watermark, every poll starts at the beginning of the lane, where the waiting messages are.
#[tokio::test(start_paused = true)]
async fn the_backlog_of_an_unavailable_destination_is_not_read_repeatedly() {
    let (store, two) = (outbox(4).without_watermark(), Two::default());
    two.a.otherwise(UNAVAILABLE);
    enqueue_many(&store, 2_000, |index| to_a().aggregate("backlog", index % 500));
    let running = start(two.relay(&store).window_rows(256));
    within(secs(30), store.until(|store| store.records_read() >= 1_500)).await;
    for index in 0..100 {
        enqueue_one(&store, to_b().aggregate("healthy", index));
        within(secs(1), two.b.log().until_published(index + 1)).await;
    }
    assert!(store.records_read() < 4_500, "{} records for 2,100", store.records_read());
    assert!(store.calls(Op::Read) < 1_000, "{} reads", store.calls(Op::Read));
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_key_waits_for_its_message_to_an_unavailable_destination() {
    for store in both_stores(4) {
        let two = Two::default();
        two.a.otherwise(UNAVAILABLE);
        // The backlog exceeds the destination's share of the window, so most of it is deferred.
        let backlog = enqueue_many(&store, 300, |index| to_a().aggregate("key", index));
        let successor = enqueue_many(&store, 300, |index| to_b().aggregate("key", index));
        let free = enqueue_many(&store, 300, |index| to_b().aggregate("free", index));
        let running = start(two.relay(&store).window_rows(64));
        within(secs(10), two.b.log().until_published(300)).await;
        pass(secs(30)).await;
        assert_eq!(publish_order(two.b.log(), &free).len(), 300);
        assert_eq!(two.b.log().calls().len(), 300, "the blocked keys still wait");
        two.a.otherwise(Step::Publish);
        within(secs(60), store.until_settled()).await;
        running.stop().await;
        for (first, second) in backlog.iter().zip(&successor) {
            let published =
                two.a.log().calls_of(*first).last().and_then(|call| call.end).expect("it was published").1;
            assert!(published <= two.b.log().calls_of(*second)[0].began, "in order");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_free_as_soon_as_its_message_to_a_slow_destination_is_published() {
    for store in [both_stores(1), both_stores(4)].into_iter().flatten() {
        let two = Two::default();
        // The slow destination publishes one message a second.
        let gate = Gate::closed();
        two.a.otherwise(Step::publish_after(&gate));
        let backlog = enqueue_many(&store, 200, |index| to_a().aggregate("key", index));
        let relay = two.relay_with(&store, |a| a.max_in_flight(1).publish_timeout(secs(1_000)), |b| b);
        let running = start(relay.window_rows(16));
        let ticker = tokio::spawn(async move {
            loop {
                pass(secs(1)).await;
                gate.let_through(gate.waiting());
            }
        });
        within(secs(100), two.a.log().until_published(50)).await;
        // These keys have no pending messages, although most of the slow backlog remains.
        for id in &two.a.log().published()[..40] {
            let index = backlog.iter().position(|other| other == id);
            enqueue_one(
                &store,
                to_b().aggregate("key", index.expect("it was enqueued for the slow destination")),
            );
        }
        within(secs(8), two.b.log().until_published(40)).await;
        assert!(two.a.log().published().len() < 70);
        ticker.abort();
        running.handle.abandon();
    }
}

#[tokio::test(start_paused = true)]
async fn due_messages_for_an_unavailable_destination_block_no_other_due_ones() {
    for store in both_stores(2) {
        let two = Two::default();
        two.a.otherwise(UNAVAILABLE);
        enqueue_many(&store, 5_000, |_| to_a());
        enqueue_many(&store, 2_500, |_| to_a().delay(secs(5)));
        let healthy = enqueue_many(&store, 50, |index| to_b().aggregate("healthy", index).delay(secs(6)));
        let unknown = enqueue_many(&store, 50, |_| Message::new("c.created").delay(secs(5)));
        let running = start(two.relay(&store).window_rows(2_000));
        within(secs(30), two.b.log().until_published(50)).await;
        assert_eq!(publish_order(two.b.log(), &healthy).len(), 50);
        pass(secs(10)).await;
        assert_eq!(running.handle.snapshot().unrouted, 50);
        two.a.otherwise(Step::Publish);
        within(secs(60), two.a.log().until_published(7_500)).await;
        assert!(unknown.iter().all(|id| state(&store, *id) == State::Ready));
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_throttled_destination_is_not_called_while_others_continue() {
    for store in both_stores(4) {
        let two = Two::default();
        let throttled = FailureClass::Throttled { retry_after: Some(secs(60)) };
        two.a.otherwise(Step::Fail(throttled));
        enqueue_many(&store, 100, |index| if index % 2 == 0 { to_a() } else { to_b() });
        let running = start(two.relay_with(&store, |a| a.max_in_flight(5), |b| b));
        within(secs(5), two.b.log().until_published(50)).await;
        pass(secs(50)).await;
        assert_eq!(two.a.log().calls().len(), 5, "only the first publishes were started");
        two.a.otherwise(Step::Publish);
        within(secs(30), two.a.log().until_published(50)).await;
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_with_an_undeliverable_backlog_does_not_spin() {
    for store in both_stores(4) {
        let two = Two::default();
        two.a.otherwise(UNAVAILABLE);
        enqueue_many(&store, 2_500, |index| to_a().aggregate("backlog", index));
        enqueue_many(&store, 500, |index| Message::new("c.created").aggregate("unknown", index));
        let running = start(two.relay(&store));
        pass(secs(20)).await;
        let (before, tried) = (store.calls(Op::Read), two.a.log().calls().len());
        pass(secs(100)).await;
        let reads = store.calls(Op::Read) - before;
        // One poll every 500 ms, and a sweep of three thousand rows every two seconds.
        assert!(reads < 250 + 50 * 8, "{reads} reads in 100 s");
        let tried = two.a.log().calls().len() - tried;
        assert!(tried < 40, "{tried} attempts in 100 s");
        assert_eq!(running.handle.snapshot().unrouted, 500);
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn records_larger_than_their_destinations_share_are_buffered_alone() {
    for store in both_stores(1) {
        let two = Two::default();
        two.a.otherwise(UNAVAILABLE);
        enqueue_many(&store, 20, |_| to_a().text("x".repeat(50_000)));
        enqueue_many(&store, 20, |_| to_b().text("x".repeat(50_000)));
        let running = start(two.relay(&store).window_bytes(60_000));
        within(secs(30), two.b.log().until_published(20)).await;
        two.a.otherwise(Step::Publish);
        within(secs(60), store.until_settled()).await;
        running.stop().await;
    }
}

/// A database may have no watermark until some transactions have ended.
#[tokio::test(start_paused = true)]
async fn messages_deferred_before_the_first_watermark_are_not_overtaken() {
    for reads in [1, 2, 3, 5] {
        let (store, two) = (outbox(1).without_watermark_in(0..reads), Two::default());
        enqueue_one(&store, Message::new("c.created").aggregate("key", 1));
        enqueue_one(&store, to_a().aggregate("key", 1));
        let running = start(two.relay(&store));
        for _ in 0..40 {
            enqueue_one(&store, to_a().aggregate("key", 1));
            pass(std::time::Duration::from_millis(300)).await;
        }
        assert!(two.a.log().calls().is_empty(), "after {reads} reads");
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_unrouted_message_is_not_overtaken_after_an_earlier_one_is_retried() {
    for store in both_stores(1) {
        let two = Two::default();
        let first = enqueue_one(&store, to_a().aggregate("key", 1));
        two.a.on(first, [Step::Fail(FailureClass::Failed)]);
        enqueue_one(&store, Message::new("c.created").aggregate("key", 1));
        enqueue_one(&store, to_a().aggregate("key", 1));
        let running = start(two.relay(&store));
        for _ in 0..40 {
            enqueue_one(&store, to_a().aggregate("key", 1));
            pass(std::time::Duration::from_millis(100)).await;
        }
        assert_eq!(state(&store, first), State::Processed);
        assert_eq!(two.a.log().calls().len(), 2, "the first one, twice");
        running.stop().await;
    }
}

/// A database may lose its watermark, for example in a new session.
#[tier(slow)]
#[tokio::test(start_paused = true)]
async fn a_destination_recovers_in_order_after_the_watermark_is_lost() {
    for begins in [3, 10, 40] {
        let (store, two) = (outbox(3).without_watermark_in(begins..usize::MAX), Two::default());
        two.a.otherwise(UNAVAILABLE);
        enqueue_many(&store, 3_000, |index| to_a().aggregate("key", index % 700));
        let running = start(two.relay(&store).window_rows(64));
        pass(secs(60)).await;
        two.a.otherwise(Step::Publish);
        within(secs(200), store.until_settled()).await;
        running.stop().await;
        assert_in_order(two.a.log());
    }
}
