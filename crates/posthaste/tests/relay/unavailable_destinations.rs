//! A destination that is away or slow holds up nobody else, beyond what order per key demands.

use posthaste::{Destination, FailureClass, Message, State};
use posthaste_testkit::{Call, End, Gate, PublishLog, ScriptedPublisher, Step};

use crate::support::*;

const AWAY: Step = Step::Fail(FailureClass::Unavailable);

fn assert_in_order(log: &PublishLog) {
    let mut last = std::collections::HashMap::new();
    let is_published = |call: &&Call| matches!(call.end, Some((End::Published, _)));
    for call in log.calls().iter().filter(is_published) {
        let before = last.insert(call.key.clone(), call.position);
        assert!(before < Some(call.position), "in order: {call:?}");
    }
}

/// An outbox that says what is firm, and one that never does.
fn both(lanes: u16) -> [TappedStore; 2] {
    [outbox(lanes), outbox(lanes).without_firm()]
}

#[tokio::test(start_paused = true)]
async fn twenty_thousand_messages_for_a_destination_that_is_away_hold_up_no_other() {
    for store in both(4) {
        let two = Two::default();
        two.a.otherwise(AWAY);
        let theirs = enqueue_many(&store, 20_000, |place| to_a().aggregate("theirs", place % 5_000));
        let ours = enqueue_many(&store, 1_000, |place| to_b().aggregate("ours", place % 100));
        let running = start(two.relay(&store));
        within(secs(30), two.b.log().until_published(1_000)).await;
        assert_eq!(came_out(two.b.log(), &ours).len(), 1_000);
        let snapshot = running.handle.snapshot();
        assert!(snapshot.queued + snapshot.unsettled <= 4_096, "{snapshot:?}");
        let late = enqueue_one(&store, to_b().aggregate("ours", 1));
        within(secs(2), store.until(|store| state(store, late) == State::Processed)).await;
        assert!(theirs.iter().step_by(500).all(|id| attempts(&store, *id) == 0), "nothing is counted");
        two.a.otherwise(Step::Publish);
        within(secs(120), store.until_settled()).await;
        running.stop().await;
        assert_in_order(two.a.log());
        assert_eq!(two.a.log().published().len(), 20_000, "each once");
    }
}

/// Records that wait behind one for another destination are on its account until it is published.
#[tokio::test(start_paused = true)]
async fn keys_that_turn_to_a_destination_that_is_away_leave_room_for_the_other() {
    let (store, two, gate) = (outbox(4), Two::default(), Gate::closed());
    two.a.otherwise(AWAY);
    two.b.otherwise(Step::publish_after(&gate));
    // Half of the keys begin with one for the other destination.
    enqueue_many(&store, 64 * 64, |place| {
        let message = if place < 32 { to_b() } else { to_a() };
        message.aggregate("key", place % 64)
    });
    enqueue_many(&store, 1_000, |place| to_b().aggregate("ours", place % 100));
    let running = start(two.relay(&store));
    within(secs(1), gate.until_waiting(32)).await;
    pass(millis(50)).await;
    gate.open();
    within(secs(10), two.b.log().until_published(1_032)).await;
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn four_destinations_that_are_away_hold_up_no_fifth() {
    for store in both(4) {
        let (away, ours) = (ScriptedPublisher::default(), ScriptedPublisher::default());
        away.otherwise(AWAY);
        let mut relay = builder(&store).destination(Destination::new("e", ours.clone())).route("e", "e");
        for name in ["a", "b", "c", "d"] {
            relay = relay.destination(Destination::new(name, away.clone())).route(name, name);
            enqueue_many(&store, 1_000, |place| Message::new(name).aggregate(name, place));
        }
        let running = start(relay);
        within(secs(30), store.until(|store| store.records_read() >= 4_000)).await;
        for count in 1..=20 {
            enqueue_many(&store, 50, |place| Message::new("e").aggregate("ours", place % 10));
            within(secs(2), ours.log().until_published(count * 50)).await;
        }
        running.stop().await;
    }
}

/// A store that never says what is firm is read from its start each time, where the messages for the other one stand.
#[tokio::test(start_paused = true)]
async fn what_waits_for_a_destination_that_is_away_is_not_read_again_and_again() {
    let (store, two) = (outbox(4).without_firm(), Two::default());
    two.a.otherwise(AWAY);
    enqueue_many(&store, 2_000, |place| to_a().aggregate("theirs", place % 500));
    let running = start(two.relay(&store).window_rows(256));
    within(secs(30), store.until(|store| store.records_read() >= 1_500)).await;
    for place in 0..100 {
        enqueue_one(&store, to_b().aggregate("ours", place));
        within(secs(1), two.b.log().until_published(place + 1)).await;
    }
    assert!(store.records_read() < 4_500, "{} records for 2,100", store.records_read());
    assert!(store.calls(Op::Read) < 1_000, "{} reads", store.calls(Op::Read));
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn messages_of_a_key_wait_for_an_earlier_one_to_a_destination_that_is_away() {
    for store in both(4) {
        let two = Two::default();
        two.a.otherwise(AWAY);
        // More than its share of the window, so that most of it is passed over.
        let theirs = enqueue_many(&store, 300, |place| to_a().aggregate("key", place));
        let behind = enqueue_many(&store, 300, |place| to_b().aggregate("key", place));
        let free = enqueue_many(&store, 300, |place| to_b().aggregate("free", place));
        let running = start(two.relay(&store).window_rows(64));
        within(secs(10), two.b.log().until_published(300)).await;
        pass(secs(30)).await;
        assert_eq!(came_out(two.b.log(), &free).len(), 300);
        assert_eq!(two.b.log().calls().len(), 300, "the others wait for theirs");
        two.a.otherwise(Step::Publish);
        within(secs(60), store.until_settled()).await;
        running.stop().await;
        for (first, second) in theirs.iter().zip(&behind) {
            let published =
                two.a.log().calls_of(*first).last().and_then(|call| call.end).expect("it was published").1;
            assert!(published <= two.b.log().calls_of(*second)[0].began, "in order");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_free_as_soon_as_its_message_to_a_slow_destination_is_published() {
    for store in [both(1), both(4)].into_iter().flatten() {
        let two = Two::default();
        // One after another, a second each.
        let gate = Gate::closed();
        two.a.otherwise(Step::publish_after(&gate));
        let theirs = enqueue_many(&store, 200, |place| to_a().aggregate("key", place));
        let relay = two.relay_with(&store, |a| a.max_in_flight(1).publish_timeout(secs(1_000)), |b| b);
        let running = start(relay.window_rows(16));
        let turning = tokio::spawn(async move {
            loop {
                pass(secs(1)).await;
                gate.let_through(gate.waiting());
            }
        });
        within(secs(100), two.a.log().until_published(50)).await;
        // These keys are done with, and wait for nobody; most of the slow backlog is still there.
        for id in &two.a.log().published()[..40] {
            let place = theirs.iter().position(|their| their == id);
            enqueue_one(&store, to_b().aggregate("key", place.expect("it is one of them")));
        }
        within(secs(8), two.b.log().until_published(40)).await;
        assert!(two.a.log().published().len() < 70);
        turning.abort();
        running.handle.abandon();
    }
}

#[tokio::test(start_paused = true)]
async fn due_messages_to_a_destination_that_is_away_hold_up_no_other_due_ones() {
    for store in both(2) {
        let two = Two::default();
        two.a.otherwise(AWAY);
        enqueue_many(&store, 5_000, |_| to_a());
        enqueue_many(&store, 2_500, |_| to_a().delay(secs(5)));
        let ours = enqueue_many(&store, 50, |place| to_b().aggregate("ours", place).delay(secs(6)));
        let unknown = enqueue_many(&store, 50, |_| Message::new("c.created").delay(secs(5)));
        let running = start(two.relay(&store).window_rows(2_000));
        within(secs(30), two.b.log().until_published(50)).await;
        assert_eq!(came_out(two.b.log(), &ours).len(), 50);
        pass(secs(10)).await;
        assert_eq!(running.handle.snapshot().unrouted, 50);
        two.a.otherwise(Step::Publish);
        within(secs(60), two.a.log().until_published(7_500)).await;
        assert!(unknown.iter().all(|id| state(&store, *id) == State::Ready));
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_throttled_destination_is_left_alone_while_others_go_on() {
    for store in both(4) {
        let two = Two::default();
        let wish = FailureClass::Throttled { retry_after: Some(secs(60)) };
        two.a.otherwise(Step::Fail(wish));
        enqueue_many(&store, 100, |place| if place % 2 == 0 { to_a() } else { to_b() });
        let running = start(two.relay_with(&store, |a| a.max_in_flight(5), |b| b));
        within(secs(5), two.b.log().until_published(50)).await;
        pass(secs(50)).await;
        assert_eq!(two.a.log().calls().len(), 5, "those that were in flight");
        two.a.otherwise(Step::Publish);
        within(secs(30), two.a.log().until_published(50)).await;
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_with_much_that_it_cannot_publish_does_not_spin() {
    for store in both(4) {
        let two = Two::default();
        two.a.otherwise(AWAY);
        enqueue_many(&store, 2_500, |place| to_a().aggregate("theirs", place));
        enqueue_many(&store, 500, |place| Message::new("c.created").aggregate("unknown", place));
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
async fn records_larger_than_the_share_of_their_destination_are_taken_alone() {
    for store in both(1) {
        let two = Two::default();
        two.a.otherwise(AWAY);
        enqueue_many(&store, 20, |_| to_a().text("x".repeat(50_000)));
        enqueue_many(&store, 20, |_| to_b().text("x".repeat(50_000)));
        let running = start(two.relay(&store).window_bytes(60_000));
        within(secs(30), two.b.log().until_published(20)).await;
        two.a.otherwise(Step::Publish);
        within(secs(60), store.until_settled()).await;
        running.stop().await;
    }
}

/// A database may not know what is firm before some transactions are over, and then does.
#[tokio::test(start_paused = true)]
async fn what_was_passed_over_before_anything_was_firm_is_not_overtaken_afterwards() {
    for reads in [1, 2, 3, 5] {
        let (store, two) = (outbox(1).without_firm_in(0..reads), Two::default());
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
async fn what_nobody_serves_is_not_overtaken_after_a_retry_of_an_earlier_message() {
    for store in both(1) {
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

/// A database may lose sight of what is firm, for instance with a new session.
#[tokio::test(start_paused = true)]
async fn a_destination_that_comes_back_gets_its_messages_in_order_although_nothing_was_firm_for_a_while() {
    for begins in [3, 10, 40] {
        let (store, two) = (outbox(3).without_firm_in(begins..usize::MAX), Two::default());
        two.a.otherwise(AWAY);
        enqueue_many(&store, 3_000, |place| to_a().aggregate("key", place % 700));
        let running = start(two.relay(&store).window_rows(64));
        pass(secs(60)).await;
        two.a.otherwise(Step::Publish);
        within(secs(200), store.until_settled()).await;
        running.stop().await;
        assert_in_order(two.a.log());
    }
}
