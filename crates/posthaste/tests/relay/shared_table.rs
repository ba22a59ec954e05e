//! Relays of one table that serve different destinations.

use posthaste::{Destination, FailureClass, MessageId, RelayBuilder, RetryPolicy, State};
use posthaste_testkit::{Gate, Step};

use crate::support::*;

/// A relay that serves only `a`.
fn only_a(two: &Two, store: &TestStore) -> RelayBuilder {
    builder(store)
        .destination(Destination::new("a", two.a.clone()))
        .destination(Destination::elsewhere("b"))
        .route("a.*", "a")
        .route("b.*", "b")
}

/// A relay that serves only `b`.
fn only_b(two: &Two, store: &TestStore) -> RelayBuilder {
    builder(store)
        .destination(Destination::elsewhere("a"))
        .destination(Destination::new("b", two.b.clone()))
        .route("a.*", "a")
        .route("b.*", "b")
}

/// Sorts ids by the time of their publish to either destination.
fn combined_publish_order(two: &Two, ids: &[MessageId]) -> Vec<MessageId> {
    let calls = |id: &MessageId| [two.a.log().calls_of(*id), two.b.log().calls_of(*id)].concat();
    let ended = |id: &MessageId| calls(id).last().and_then(|call| call.end).expect("it was published").1;
    let mut sorted = ids.to_vec();
    sorted.sort_by_key(ended);
    sorted
}

#[tokio::test(start_paused = true)]
async fn relays_of_different_destinations_share_the_same_lanes() {
    let (store, two) = (outbox(8), Two::default());
    let other = store.other_view();
    enqueue_many(&store, 1_000, |index| if index % 2 == 0 { to_a() } else { to_b() });
    let running = [start(only_a(&two, &store)), start(only_b(&two, &other))];
    within(secs(10), store.until_settled()).await;
    for view in [&store, &other] {
        assert_eq!(view.held().len(), 8);
    }
    for publisher in [&two.a, &two.b] {
        assert_eq!(publisher.log().calls().len(), 500, "each once");
    }
    for relay in running {
        assert_eq!(relay.stop().await.stale, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn messages_of_a_key_keep_their_order_across_relays() {
    let (store, two) = (outbox(4), Two::default());
    let other = store.other_view();
    let running = [start(only_a(&two, &store)), start(only_b(&two, &other))];
    let ids = enqueue_many(&store, 120, |index| {
        if index % 5 < 3 { to_a() } else { to_b() }.aggregate("key", index % 3)
    });
    within(secs(600), store.until_settled()).await;
    for key in 0..3 {
        let of_key: Vec<_> = ids.iter().skip(key).step_by(3).copied().collect();
        assert_eq!(combined_publish_order(&two, &of_key), of_key, "key {key}");
    }
    for relay in running {
        relay.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_continues_across_relays_without_a_watermark() {
    let (store, two) = (outbox(4).without_watermark(), Two::default());
    let other = store.other_view().without_watermark();
    let running = [start(only_a(&two, &store)), start(only_b(&two, &other))];
    let ids = enqueue_many(&store, 40, |index| {
        if index < 20 { to_a() } else { to_b() }.aggregate("key", index % 20)
    });
    within(secs(10), store.until_settled()).await;
    assert_eq!(combined_publish_order(&two, &[ids[3], ids[23]]), [ids[3], ids[23]]);
    for relay in running {
        relay.stop().await;
    }
}

/// Messages blocked by another relay's message become readable when it is settled, within a range that was already
/// read.
#[tokio::test(start_paused = true)]
async fn messages_blocked_by_another_relays_message_are_not_overtaken() {
    for first in [to_a().delay(secs(10)), to_a()] {
        let (store, two) = (outbox(1), Two::default());
        let other = store.other_view();
        let failing = enqueue_one(&store, first.aggregate("key", 1));
        two.a.on(failing, [Step::Fail(FailureClass::Failed)]);
        let running =
            [start(only_a(&two, &store).retry(RetryPolicy::fixed(secs(20)))), start(only_b(&two, &other))];
        pass(secs(5)).await;
        let successor = enqueue_one(&store, to_b().aggregate("key", 1));
        enqueue_many(&store, 10, |index| to_b().aggregate("others", index));
        within(secs(5), two.b.log().until_published(10)).await;
        within(secs(60), two.a.log().until_published(1)).await;
        within(secs(1), store.until(|store| state(store, failing) == State::Processed)).await;
        let last = enqueue_one(&store, to_b().aggregate("key", 1));
        within(secs(10), two.b.log().until_published(12)).await;
        assert_eq!(combined_publish_order(&two, &[failing, successor, last]), [failing, successor, last]);
        for relay in running {
            relay.stop().await;
        }
    }
}

/// A relay's own failures delay a key by no more than the backoff.
#[tokio::test(start_paused = true)]
async fn messages_blocked_by_the_relays_own_retry_follow_immediately() {
    let (store, two) = (outbox(1), Two::default());
    let ids = enqueue_many(&store, 6, |_| to_a().aggregate("key", 1));
    two.a.on(ids[0], [Step::Fail(FailureClass::Failed)]);
    let running = start(only_a(&two, &store).retry(RetryPolicy::fixed(secs(9))));
    within(secs(10), two.a.log().until_published(6)).await;
    assert_eq!(combined_publish_order(&two, &ids), ids);
    let calls = |id| two.a.log().calls_of(id);
    assert!(calls(ids[5])[0].began - calls(ids[0])[1].began < millis(100), "they follow at once");
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn relays_share_the_lanes_of_a_destination_that_both_serve() {
    let (store, two) = (outbox(8), Two::default());
    let other = store.other_view();
    let both = start(two.relay(&store));
    within(secs(1), store.until(|store| store.held().len() == 8)).await;
    let some = start(only_a(&two, &other));
    within(secs(8), other.until(|view| view.held().len() == 4)).await;
    assert_eq!(store.held().len(), 8, "it serves the other destination alone");
    for _ in 0..20 {
        enqueue_many(&store, 50, |index| {
            if index % 2 == 0 { to_a() } else { to_b() }.aggregate("key", index % 7)
        });
        pass(millis(300)).await;
    }
    within(secs(600), store.until_settled()).await;
    assert_eq!((two.a.log().calls().len(), two.b.log().calls().len()), (500, 500), "each once");
    let stopped = both.stop().await;
    assert!(stopped.published > 500 && stopped.stale == 0, "{stopped:?}");
    within(secs(8), other.until(|view| view.held().len() == 8)).await;
    enqueue(&store, &[to_a(), to_b()]);
    within(secs(2), two.a.log().until_published(501)).await;
    some.stop().await;
    assert_eq!(count(&store, State::Ready), 1, "no relay serves the other destination");
}

/// While a lane changes owner for one destination, publishes to another continue.
#[tokio::test(start_paused = true)]
async fn releasing_a_lane_for_one_destination_does_not_affect_another() {
    let (store, two, gate) = (outbox(2), Two::default(), Gate::closed());
    let other = store.other_view();
    two.b.otherwise(Step::publish_after(&gate));
    let ids = enqueue_many(&store, 20, |index| to_b().aggregate("key", index));
    let both = start(two.relay(&store));
    within(secs(1), two.b.log().until_begun(20)).await;
    let some = start(only_a(&two, &other));
    within(secs(8), other.until(|view| view.held().len() == 1)).await;
    enqueue_many(&store, 20, |_| to_a());
    within(secs(2), two.a.log().until_published(20)).await;
    gate.open();
    within(secs(2), store.until_settled()).await;
    assert_eq!(two.b.log().calls().len(), ids.len(), "each once");
    assert_eq!((both.stop().await.abandoned, some.stop().await.abandoned), (0, 0));
}

/// Some but not all publishes to one destination complete while the relay is releasing their lane for that destination.
#[tokio::test(start_paused = true)]
async fn one_destination_continues_while_the_lane_is_being_released_for_another() {
    let (store, two) = (outbox(2), Two::default());
    let (other, gates) = (store.other_view(), [Gate::closed(), Gate::closed()]);
    two.a.otherwise(Step::Await(gates[0].clone(), Box::new(Step::Fail(FailureClass::Unavailable))));
    two.b.otherwise(Step::publish_after(&gates[1]));
    let ids = enqueue_many(&store, 20, |index| to_a().aggregate("a", index));
    ids[..8].iter().for_each(|id| two.a.on(*id, [Step::Hang]));
    enqueue_many(&store, 20, |_| to_b());
    let long_timeout = |it: Destination| it.publish_timeout(secs(600));
    let _both = start(two.relay_with(&store, long_timeout, |b| long_timeout(b).max_in_flight(1)));
    within(secs(1), gates[0].until_waiting(12)).await;
    within(secs(1), gates[1].until_waiting(1)).await;
    let _some = start(only_a(&two, &other));
    pass(secs(8)).await;
    assert!(other.held().is_empty(), "the release waits for the lane's publishes in flight");
    gates[0].open();
    pass(millis(1)).await;
    gates[1].open();
    within(millis(100), two.b.log().until_published(20)).await;
}

/// As in a rolling deploy that splits one relay in two.
#[tokio::test(start_paused = true)]
async fn relays_with_routes_take_over_from_one_without() {
    let (store, two) = (outbox(4), Two::default());
    let (second, third) = (store.other_view(), store.other_view());
    let everything = start(relay(&store, &two.a));
    enqueue_many(&store, 100, |index| if index % 2 == 0 { to_a() } else { to_b() });
    within(secs(1), two.a.log().until_published(100)).await;
    let running = [start(only_a(&two, &second)), start(only_b(&two, &third))];
    pass(secs(8)).await;
    everything.stop().await;
    enqueue_many(&store, 100, |index| if index % 2 == 0 { to_a() } else { to_b() });
    within(secs(5), second.until_settled()).await;
    assert_eq!((two.a.log().calls().len(), two.b.log().calls().len()), (150, 50));
    for relay in running {
        relay.stop().await;
    }
}
