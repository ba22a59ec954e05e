//! The relays of several outboxes share limits, and none delays the others.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use posthaste::{
    Admin, BatchKeys, Batching, BoxError, Destination, Message, PublishError, Publisher, RelayBuilder,
    RelayGroup, State, publish_batch_fn, publish_fn,
};
use tokio::time::Instant;

use crate::support::*;

/// An outbox with a backlog. Its name is the event type and part of every key.
fn flooded(name: &str, messages: usize) -> TestStore {
    let store = outbox(4);
    enqueue(&store, &many(messages, |n| Message::new(name).aggregate(name, n % 300)));
    store
}

fn member(group: &RelayGroup, store: &TestStore, destination: Destination) -> RelayBuilder {
    builder(store).group(group).destination(destination).route("*", "shared")
}

fn shared(publisher: &(impl Publisher + Clone)) -> Destination {
    Destination::new("shared", publisher.clone())
}

/// The time from the enqueue of a message until it is settled.
async fn delivery_time(store: &TestStore) -> Duration {
    let (started, id) = (Instant::now(), enqueue_one(store, unkeyed("quiet")));
    within(secs(600), async {
        while state(store, id) != State::Processed {
            pass(millis(10)).await;
        }
    })
    .await;
    started.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_record_has_the_name_of_its_outbox() {
    let names = Arc::new(Mutex::new(Vec::new()));
    let seen = names.clone();
    let publisher = Arc::new(publish_fn(move |record| {
        seen.lock().unwrap().push(record.outbox().map(str::to_owned));
        async { Ok::<_, BoxError>(()) }
    }));
    drain(relay(&flooded("a", 1), &publisher).outbox("north")).await;
    drain(relay(&flooded("a", 1), &publisher)).await;
    assert_eq!(*names.lock().unwrap(), [Some("north".to_owned()), None]);
}

#[tokio::test(start_paused = true)]
async fn the_rate_limit_is_shared_equally() {
    let (group, publisher) = (RelayGroup::new(), CountingPublisher::new(millis(1)));
    let join = |store: &TestStore| start(member(&group, store, shared(&publisher).rate_limit(100, secs(1))));
    let _relays = ["a", "b", "c"].map(|name| join(&flooded(name, 300)));
    pass(secs(3)).await;
    let counts = ["a", "b", "c"].map(|name| publisher.published(name));
    assert!(counts.iter().all(|count| (98..=102).contains(count)), "{counts:?}");
    let quiet = outbox(4);
    let _quiet = join(&quiet);
    assert!(delivery_time(&quiet).await < secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_slow_receiver_gets_an_equal_share_of_the_rate_limit() {
    let (group, publishers) = (RelayGroup::new(), [1, 1, 2_000].map(|it| CountingPublisher::new(millis(it))));
    let join =
        |publisher| start(member(&group, &flooded("a", 900), shared(publisher).rate_limit(60, secs(1))));
    let _relays = publishers.each_ref().map(join);
    pass(secs(20)).await;
    let counts = publishers.map(|publisher| publisher.published("a"));
    assert!(counts.iter().all(|count| (350..=410).contains(count)), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn lingering_batches_share_the_rate_limit() {
    let (group, received) = (RelayGroup::new(), Arc::new(Mutex::new(Vec::new())));
    let (log, batching) = (received.clone(), Batching::new(50, BatchKeys::Runs).linger(millis(200)));
    let publisher = Arc::new(publish_batch_fn(batching, move |records| {
        log.lock().unwrap().extend(records.iter().map(|record| record.event_type.clone()));
        async { Ok::<_, BoxError>(()) }
    }));
    let _relays = ["a", "b"]
        .map(|name| start(member(&group, &flooded(name, 700), shared(&publisher).rate_limit(100, secs(1)))));
    pass(secs(10)).await;
    let counts = ["a", "b"].map(|name| received.lock().unwrap().iter().filter(|it| *it == name).count());
    assert!(
        counts.iter().all(|count| (450..=550).contains(count)) && counts[0] + counts[1] <= 1_002,
        "{counts:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn concurrency_is_shared_among_any_number_of_outboxes() {
    for (outboxes, max_in_flight) in [(2, 1), (3, 8), (10, 4), (10, 32)] {
        let (group, publisher) = (RelayGroup::new(), CountingPublisher::new(millis(5)));
        let names: Vec<_> = (0..outboxes).map(|n| format!("outbox {n}")).collect();
        let join = |name| {
            start(member(&group, &flooded(name, 100), shared(&publisher)).max_in_flight(max_in_flight))
        };
        let _relays: Vec<_> = names.iter().map(|name| join(name)).collect();
        // The first relay has all slots until the others join.
        within(secs(60), publisher.until_published(&names[1], 50)).await;
        let counts: Vec<_> = names.iter().map(|name| publisher.published(name)).collect();
        assert!(counts.iter().all(|count| (30..=60 + max_in_flight).contains(count)), "{counts:?}");
        for name in &names {
            within(secs(60), publisher.until_published(name, 100)).await;
        }
        let counts = publisher.counts();
        assert!(
            (max_in_flight * 3 / 4..=max_in_flight).contains(&counts.max_in_flight),
            "{}",
            counts.max_in_flight
        );
        assert!(counts.out_of_order.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_that_hang_leave_slots_for_other_outboxes() {
    let group = RelayGroup::new();
    let publisher = Arc::new(publish_fn(async |record| {
        pass(if record.event_type == "hangs" { secs(3_600) } else { millis(1) }).await;
        Ok::<_, BoxError>(())
    }));
    let join = |store: &TestStore| {
        start(member(&group, store, shared(&publisher)).max_in_flight(16).publish_timeout(secs(600)))
    };
    let _relays = [(); 3].map(|()| join(&flooded("hangs", 100)));
    pass(secs(1)).await;
    let quiet = outbox(4);
    let _quiet = join(&quiet);
    assert!(delivery_time(&quiet).await < secs(1));
}

#[tokio::test(start_paused = true)]
async fn publishes_that_hang_leave_more_than_one_slot_for_a_busy_outbox() {
    let (group, hanging) = (RelayGroup::new(), CountingPublisher::new(secs(3_600)));
    let (quiet, publisher) = (outbox(4), CountingPublisher::new(millis(100)));
    let _quiet = start(member(&group, &quiet, shared(&publisher)));
    let _stuck = start(member(&group, &flooded("hangs", 900), shared(&hanging)).publish_timeout(secs(600)));
    pass(secs(1)).await;
    enqueue(&quiet, &many(200, keyed));
    within(secs(2), publisher.until_published("tested", 200)).await;
}

#[tokio::test(start_paused = true)]
async fn the_probes_of_an_outbox_whose_requests_time_out_take_an_eighth_of_the_slots() {
    let hanging = || Receiver::new(|_| Reply::Slow(3_600));
    for receiver in [hanging(), hanging().isolating_types()].map(Arc::new) {
        let relay = member(&RelayGroup::new(), &flooded("hangs", 900), shared(&receiver));
        let _relay = start(relay.max_in_flight(24).publish_timeout(secs(10)));
        pass(secs(30)).await;
        let earlier = receiver.requests();
        pass(secs(60)).await;

        // Three slots, each with a request every 10 s. A probe in every second would need ten.
        let probes = receiver.requests() - earlier;
        assert!((6..=21).contains(&probes), "{probes}");

        receiver.answer(OK);
        within(secs(60), receiver.until_delivered(900)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_ends_frees_its_slots() {
    let (group, stuck) = (RelayGroup::new(), CountingPublisher::new(secs(3_600)));
    let first = start(member(&group, &flooded("a", 10), shared(&stuck)).max_in_flight(1));
    pass(secs(1)).await;
    let publisher = CountingPublisher::new(millis(1));
    let _second = start(member(&group, &flooded("b", 10), shared(&publisher)).max_in_flight(1));
    pass(secs(1)).await;
    assert_eq!(publisher.published("b"), 0);
    first.handle.abandon();
    within(millis(100), publisher.until_published("b", 10)).await;
}

#[tokio::test(start_paused = true)]
async fn stuck_outboxes_stay_within_one_buffer_and_leave_some_of_it() {
    // Rows limit the first case, and bytes the second.
    for (payload, limit) in [(1, 1_024), (10_000, 100)] {
        let (group, stuck, mut stores, mut relays) =
            (RelayGroup::new(), CountingPublisher::new(secs(3_600)), Vec::new(), Vec::new());
        let limited =
            |relay: RelayBuilder| relay.window_rows(1_024).window_bytes(1_000_000).publish_timeout(secs(600));
        for _ in 0..20 {
            let store = outbox(4);
            relays.push(start(limited(member(&group, &store, shared(&stuck)))));
            stores.push(store);
        }
        for store in &stores {
            pass(secs(1)).await;
            enqueue(store, &many(400, |_| unkeyed("stuck").text("x".repeat(payload))));
            pass(secs(1)).await;
        }
        let buffered = |relay: &Running| {
            let snapshot = relay.handle.snapshot();
            snapshot.queued + snapshot.destinations[0].in_flight
        };
        let total: usize = relays.iter().map(buffered).sum();
        // Each outbox may exceed its share by one record.
        assert!((limit / 2..=limit + relays.len()).contains(&total), "{total}");
        let publisher = CountingPublisher::new(millis(1));
        let own = builder(&flooded("b", 500)).group(&group).publisher(publisher.clone());
        let _relay = start(limited(own));
        within(secs(2), publisher.until_published("b", 500)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn backlogs_for_an_unreachable_destination_leave_the_buffer_to_a_healthy_outbox() {
    let (group, mut relays) = (RelayGroup::new(), Vec::new());
    let down = Arc::new(publish_fn(async |_| Err::<(), _>(PublishError::unavailable("down"))));
    for _ in 0..8 {
        relays.push(start(member(&group, &flooded("stuck", 1_100), shared(&down)).window_rows(1_024)));
        pass(secs(1)).await;
    }
    let (store, publisher) = (database(4), CountingPublisher::new(millis(300)));
    let _relay = start(relay(&store, &publisher).group(&group).window_rows(1_024));
    for tick in 0..100 {
        enqueue(&store, &many(10, |n| keyed(tick * 10 + n)));
        pass(millis(100)).await;
    }
    within(secs(1), publisher.until_published("tested", 1_000)).await;
}

#[tokio::test(start_paused = true)]
async fn an_unused_share_of_the_buffer_costs_nothing() {
    let (group, publisher) = (RelayGroup::new(), CountingPublisher::new(millis(0)));
    let join = |store: &TestStore| {
        let add = |relay: RelayBuilder, number: usize| {
            let name = format!("d{number}");
            relay.destination(Destination::new(&name, publisher.clone())).route(&name, &name)
        };
        start((0..21).fold(builder(store).group(&group).window_rows(1_024), add))
    };
    let stores: Vec<_> = (0..50).map(|_| database(1)).collect();
    let _relays: Vec<_> = stores.iter().map(join).collect();
    pass(secs(2)).await;
    let before = stores[0].calls(Op::Read);
    enqueue(&stores[0], &many(3_000, |n| Message::new("d0").aggregate("key", n)));
    within(secs(600), publisher.until_published("d0", 3_000)).await;
    let reads = stores[0].calls(Op::Read) - before;
    assert!(reads < 60, "{reads} reads");
}

#[tokio::test(start_paused = true)]
async fn an_outbox_whose_database_fails_delays_no_other() {
    let (group, publisher) = (RelayGroup::new(), CountingPublisher::new(millis(1)));
    let (broken, quiet) = (flooded("broken", 5_000), outbox(4));
    broken.slow_down(Op::Settle, secs(3_600));
    let _relays = [&broken, &quiet].map(|store| start(member(&group, store, shared(&publisher))));
    pass(secs(5)).await;
    assert!(publisher.published("broken") < 5_000);
    assert!(delivery_time(&quiet).await < secs(1));
}

#[tokio::test(start_paused = true)]
async fn an_idle_relay_checks_for_pauses_once_per_idle_poll() {
    let (group, publisher, store) = (RelayGroup::new(), CountingPublisher::new(millis(1)), outbox(4));
    let _relay = start(member(&group, &store, shared(&publisher)).idle_poll(secs(6)));
    pass(secs(60)).await;
    assert!((10..=12).contains(&store.calls(Op::Paused)), "{}", store.calls(Op::Paused));
}

#[tokio::test(start_paused = true)]
async fn an_idle_relay_obeys_a_pause_and_a_resume_within_a_second() {
    for idle_for in (0..8_000).step_by(130).map(millis) {
        let (group, publisher, store) = (RelayGroup::new(), CountingPublisher::new(millis(1)), outbox(4));
        let relay = start(member(&group, &store, shared(&publisher)).idle_poll(secs(6)));
        pass(millis(10) + idle_for).await;
        assert!(store.memory().set_paused("shared", true).await.unwrap());
        pass(secs(1)).await;
        enqueue_one(&store, unkeyed("a"));
        pass(secs(10)).await;
        assert_eq!(publisher.published("a"), 0, "{idle_for:?}");
        assert!(store.memory().set_paused("shared", false).await.unwrap());
        within(secs(1), publisher.until_published("a", 1)).await;
        relay.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_with_a_buffered_backlog_obeys_a_pause_within_a_second() {
    let (group, publisher, store) = (RelayGroup::new(), CountingPublisher::new(millis(1)), flooded("a", 200));
    let _relay = start(member(&group, &store, shared(&publisher).rate_limit(10, secs(1))).idle_poll(secs(6)));
    pass(secs(3)).await;
    assert!(store.memory().set_paused("shared", true).await.unwrap());
    pass(secs(1)).await;
    let before = publisher.published("a");
    pass(secs(10)).await;
    assert!(before < 200 && publisher.published("a") == before, "{before}");
}
