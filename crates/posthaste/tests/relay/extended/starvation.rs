//! Messages that fail or are paused do not keep others waiting, with one outbox or many.

use std::time::Duration;

use posthaste::{Admin, Destination, FailureClass, Message, RetryPolicy};
use posthaste_testkit::Step;
use tokio::time::Instant;

use crate::support::*;

fn message(event_type: &str, key: impl ToString) -> Message {
    Message::new(event_type).aggregate("key", key)
}

/// Enqueues a healthy message every second into the first outbox, and asserts that none waits for longer than `limit`.
async fn assert_flows(outboxes: &Outboxes, receiver: &Receiver, limit: Duration, case: &str) {
    let mut sent = Vec::new();
    for key in 0..20 {
        sent.push((outboxes.enqueue(0, &[message("good", format!("live {key}"))])[0], Instant::now()));
        pass(secs(1)).await;
    }
    let began = Instant::now();
    while began.elapsed() < limit && sent.iter().any(|(id, _)| receiver.delivered_at(*id).is_none()) {
        pass(secs(1)).await;
    }
    let waited: Vec<_> =
        sent.iter().map(|(id, at)| receiver.delivered_at(*id).map(|done| done - *at)).collect();
    assert!(waited.iter().all(|time| time.is_some_and(|time| time <= limit)), "{case}: {waited:?}");
}

#[tokio::test(start_paused = true)]
async fn a_retry_is_not_held_up_by_later_messages_for_a_paused_destination() {
    for (count, backlog) in [(1, 300), (1, 20), (8, 40)] {
        let (outboxes, two) = (Outboxes::new(count), Two::default());
        let _relays =
            outboxes.start_with(|store| two.relay(store).window_rows(128).retry(RetryPolicy::fixed(secs(2))));
        pass(secs(1)).await;
        outboxes.stores[0].memory().set_paused("b", true).await.unwrap();
        pass(secs(2)).await;
        let mut messages = vec![message("a.first", "shared"), message("b.later", "shared")];
        messages.splice(0..0, many(backlog, |key| message("b.other", key)));
        messages.extend(many(backlog, |_| message("b.later", "shared")));
        let fail = Step::Await(posthaste_testkit::Gate::closed(), Box::new(Step::Fail(FailureClass::Failed)));
        let Step::Await(gate, _) = &fail else { unreachable!() };
        two.a.on(messages[backlog].id(), [fail.clone(), Step::Fail(FailureClass::Failed)]);
        outboxes.enqueue(0, &messages);
        pass(secs(1)).await;
        gate.open();
        within(secs(5), two.a.log().until_published(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn large_messages_of_failing_targets_leave_room_for_others() {
    for reply in [Reply::Status(503), Reply::Status(429), Reply::Status(404), Reply::Slow(60)] {
        for (count, targets, keys) in [(1, 1, 80), (1, 1, 3), (1, 80, 80), (10, 1, 80)] {
            if targets == 80 && reply == Reply::Slow(60) {
                continue;
            }
            let script =
                move |record: &posthaste::Record| if record.event_type == "good" { OK } else { reply };
            let (outboxes, receiver) = (Outboxes::new(count), Receiver::new(script).by_event_type());
            let large = |n| message(&format!("bad {}", n % targets), n % keys).payload(vec![0; 10_000]);
            outboxes.enqueue(0, &many(80, large));
            let _relays = outboxes.start(&receiver, |relay| relay.window_bytes(640_000));
            pass(secs(1)).await;
            assert_flows(&outboxes, &receiver, secs(5), &format!("{reply:?}, {count}, {targets}, {keys}"))
                .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_waits_does_not_keep_the_space_of_a_large_one_that_has_left() {
    let (outboxes, receiver) = (Outboxes::new(1), Receiver::failing(Reply::Status(429)).by_event_type());
    outboxes.enqueue(0, &[message("bad", 0), message("good", "large").payload(vec![0; 20_000])]);
    let _relays = outboxes.start(&receiver, |relay| relay.window_bytes(12_000));
    assert_flows(&outboxes, &receiver, secs(2), "a small message waits").await;
}

fn keyed_bad(n: usize) -> Message {
    message("good", format!("bad {n}"))
}

/// More keys fail than the buffer holds, and nothing in the target tells them from the others.
async fn beside_failing_keys(
    backlog: &[Message],
    reply: Reply,
    layout: usize,
    (count, window_rows): (usize, usize),
) {
    let script = move |it: &posthaste::Record| {
        if it.aggregate.aggregate_id().starts_with("live") { OK } else { reply }
    };
    let (outboxes, receiver) = (Outboxes::new(count), &Receiver::layouts(|| Receiver::new(script))[layout]);
    outboxes.enqueue(0, backlog);
    let relays = outboxes.start(receiver, |relay| relay.window_rows(window_rows));
    pass(secs(5)).await;
    let case = format!("{reply:?}, layout {layout}, {count} outboxes");
    assert_flows(&outboxes, receiver, secs(30), &case).await;
    receiver.answer(OK);
    let recovery = tokio::time::timeout(secs(90), receiver.until_delivered(backlog.len() + 20)).await;
    assert!(recovery.is_ok() && outboxes.dead() == 0, "{case}: {}", receiver.delivered().len());
    relays.iter().for_each(|relay| relay.handle.abandon());
}

#[tokio::test(start_paused = true)]
async fn keys_that_get_503_do_not_starve_the_others_of_their_target() {
    for (layout, count) in [(0, 1), (0, 4), (1, 1), (3, 1)] {
        beside_failing_keys(&many(150, keyed_bad), Reply::Status(503), layout, (count, 128)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn keys_that_hang_do_not_starve_the_others_of_their_target() {
    for (layout, count) in [(0, 1), (3, 1), (3, 4)] {
        beside_failing_keys(&many(200, keyed_bad), Reply::Slow(60), layout, (count, 128)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn queued_delayed_and_unkeyed_messages_that_get_503_do_not_starve_the_others() {
    let kinds: [fn(usize) -> Message; 3] =
        [|n| keyed_bad(n / 4), |n| keyed_bad(n).delay(millis(1)), |_| Message::new("good")];
    for kind in kinds {
        beside_failing_keys(&many(150, kind), Reply::Status(503), 0, (1, 128)).await;
    }
}

/// A backlog of failing keys with 20 healthy ones in its middle.
fn buried(keys: usize) -> Vec<Message> {
    many(keys + 20, |n| message(if (keys / 2..keys / 2 + 20).contains(&n) { "good" } else { "bad" }, n))
}

#[tokio::test(start_paused = true)]
async fn probes_find_the_middle_of_a_failing_backlog() {
    for receiver in [Receiver::failing(Reply::Status(503)), Receiver::failing(Reply::Status(503)).by_key()] {
        let outboxes = Outboxes::new(1);
        outboxes.enqueue(0, &buried(1_000));
        let relays = outboxes.start(&receiver, |relay| relay);
        within(secs(100), receiver.until_delivered(20)).await;
        relays.iter().for_each(|relay| relay.handle.abandon());
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_with_two_destinations_keeps_up_however_its_lane_is_owned() {
    for (is_split, lanes) in [(false, 8), (false, 1), (true, 8)] {
        let (store, receivers) = (database(lanes), [(); 2].map(|()| Receiver::new(|_| OK)));
        let views = [store.other_view(), store.other_view()];
        let _relays = [0, 1].map(|relay| {
            let destination = |index: usize, name| {
                let is_served = !is_split || index == relay;
                if is_served {
                    Destination::new(name, receivers[index].clone())
                } else {
                    Destination::elsewhere(name)
                }
            };
            let builder =
                builder(&views[relay]).destination(destination(0, "a")).destination(destination(1, "b"));
            start(builder.route("a", "a").route("b", "b"))
        });
        pass(secs(10)).await;
        receivers[1].answer(Reply::Status(503));
        let mut sent = Vec::new();
        for n in 0..4 * 86 {
            if n == 4 * 6 {
                receivers[1].answer(OK);
            }
            sent.push(enqueue_one(&store, message(["a", "b"][n % 2], "key")));
            pass(millis(250)).await;
        }
        let delivered = receivers[0].delivered().len() + receivers[1].delivered().len();
        assert!(
            sent.len() - delivered <= 4,
            "split: {is_split}, {lanes} lanes: {delivered} of {}",
            sent.len()
        );
        if !is_split && lanes > 1 {
            assert_eq!(views.map(|view| view.held().len()), [4, 4], "each lane has one owner again");
        }
    }
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn thousands_of_keys_that_get_503_do_not_starve_the_others() {
        for (layout, count) in [(0, 1), (0, 30), (3, 1)] {
            beside_failing_keys(&many(5_000, keyed_bad), Reply::Status(503), layout, (count, 4_096)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn thousands_of_keys_that_hang_do_not_starve_the_others() {
        for layout in [0, 3] {
            beside_failing_keys(&many(5_000, keyed_bad), Reply::Slow(60), layout, (1, 4_096)).await;
        }
    }
}
