//! Destinations that fail in part, misreport an outage or are overloaded. Relays use default settings except for the
//! window.

use std::time::Duration;

use posthaste::{Message, MessageId, Receipt, RetryPolicy, State};
use posthaste_testkit::InvariantChecker;
use tokio::time::Instant;

use crate::support::*;

/// Backlogs exceed the window. The full tier repeats the main cases with the default one.
const SMALL_WINDOW: usize = 128;
const DEFAULT_WINDOW: usize = 4_096;

fn message(event_type: &str, key: usize) -> Message {
    Message::new(event_type).aggregate("key", format!("{event_type}-{key}"))
}

fn enqueue_keys(store: &TestStore, event_type: &str, keys: usize) -> Vec<MessageId> {
    enqueue(store, &many(keys, |key| message(event_type, key))).iter().map(Receipt::id).collect()
}

/// Enqueues a healthy message at each interval. Returns the longest time that one of them waited.
async fn live_traffic(store: &TestStore, receiver: &Receiver, count: usize, interval: Duration) -> Duration {
    let mut sent = Vec::new();
    for key in 0..count {
        sent.push((enqueue_one(store, message("live", key)), Instant::now()));
        pass(interval).await;
    }
    pass(secs(6)).await;
    let waited = |(id, at): (_, Instant)| receiver.delivered_at(id).map_or(Duration::MAX, |done| done - at);
    sent.into_iter().map(waited).max().unwrap_or_default()
}

/// The same receiver with and without isolated event types.
fn one_url(make: impl Fn() -> Receiver) -> [Receiver; 2] {
    [make(), make().isolating_types()]
}

#[track_caller]
fn assert_delivered_in_order(messages: &[Message], receiver: &Receiver) {
    let mut checker = InvariantChecker::default();
    messages.iter().for_each(|message| checker.committed(message));
    receiver.delivered().into_iter().for_each(|id| checker.published(id));
    assert!(checker.check().is_exactly_once(), "{}", checker.check());
}

/// Healthy messages arrive promptly after a failing backlog, which is delivered once the receiver recovers.
async fn isolates(receiver: Receiver, backlog: Vec<Message>, window_rows: usize, case: &str) {
    let store = database(4);
    enqueue(&store, &backlog);
    let running = start(relay(&store, &receiver).window_rows(window_rows));
    let waited = live_traffic(&store, &receiver, 8, secs(2)).await;
    assert!(waited <= secs(5), "{case}: a healthy message waited {waited:?}");
    assert!(receiver.requests() <= backlog.len() * 8 + 100, "{case}: {} requests", receiver.requests());
    receiver.answer(OK);
    let recovery = tokio::time::timeout(secs(90), receiver.until_delivered(backlog.len() + 8)).await;
    assert!(recovery.is_ok(), "{case}: only {} were delivered", receiver.delivered().len());
    assert_eq!(running.stop().await.dead, 0, "{case}");
}

async fn failing_target(keys: usize, window_rows: usize) {
    for reply in [Reply::Status(503), Reply::Status(429), Reply::Status(404), Reply::Slow(60), Reply::Nack] {
        let backlog = many(keys, |key| message("bad", key));
        isolates(Receiver::failing(reply).by_event_type(), backlog, window_rows, &format!("{reply:?}")).await;
    }
}

async fn other_backlogs(count: usize, window_rows: usize) {
    let (by_event_type, by_key): (fn(_) -> _, fn(_) -> _) = (Receiver::by_event_type, Receiver::by_key);
    for (case, layout, backlog) in [
        ("unkeyed", by_event_type, many(count, |_| unkeyed("bad"))),
        ("three keys", by_event_type, many(count, |n| message("bad", n % 3))),
        ("delayed", by_event_type, many(count, |key| message("bad", key).delay(millis(1)))),
        ("a target for each key", by_key, many(count, |key| message("bad", key))),
    ] {
        isolates(layout(Receiver::failing(Reply::Status(503))), backlog, window_rows, case).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_target_delays_no_other() {
    failing_target(300, SMALL_WINDOW).await;
}

#[tokio::test(start_paused = true)]
async fn unkeyed_delayed_and_queued_messages_of_failing_targets_delay_no_other() {
    other_backlogs(300, SMALL_WINDOW).await;
}

#[tokio::test(start_paused = true)]
async fn failures_that_no_target_describes_delay_no_other_key() {
    for (reply, keys) in [(Reply::Status(503), 1), (Reply::Status(503), 100), (Reply::Status(429), 1)] {
        let backlog = many(keys, |key| message("bad", key));
        isolates(Receiver::failing(reply), backlog, DEFAULT_WINDOW, &format!("{keys} {reply:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rate_limited_target_keeps_its_rate_and_delays_no_other() {
    let (store, began, used) = (database(4), Instant::now(), std::cell::Cell::new(0));
    let receiver = Receiver::new(move |record| {
        let is_limited = record.event_type == "bad";
        if is_limited && used.get() >= 50 * (began.elapsed().as_secs() + 1) {
            return Reply::RetryAfter(429, 1);
        }
        used.set(used.get() + u64::from(is_limited));
        OK
    });
    let receiver = receiver.by_event_type();
    enqueue_keys(&store, "bad", 1_000);
    let _relay = start(relay(&store, &receiver).window_rows(SMALL_WINDOW * 2));
    let waited = live_traffic(&store, &receiver, 10, secs(1)).await;
    assert!(waited <= secs(5), "{waited:?}");
    within(secs(8), receiver.until_delivered(1_010)).await;
    assert!(receiver.requests() < 1_400, "{} requests", receiver.requests());
}

#[tokio::test(start_paused = true)]
async fn retry_after_stops_only_its_target_until_an_operator_ends_it() {
    let (store, receiver) = (database(4), Receiver::failing(Reply::RetryAfter(429, 3_600)).by_event_type());
    enqueue_keys(&store, "bad", 1);
    let running = start(relay(&store, &receiver));
    pass(secs(1)).await;
    enqueue(&store, &many(50, |key| message("bad", key + 1)));
    assert!(live_traffic(&store, &receiver, 5, secs(10)).await <= secs(1));
    assert_eq!(receiver.requests(), 1 + 5);
    let report = running.handle.snapshot().report.destinations.remove(0);
    assert_eq!((report.outage, report.failing_targets, &*report.targets[0].name), (None, 1, "bad"));
    assert_eq!(report.targets[0].outage.reason, "HTTP 429");

    receiver.answer(OK);
    resume(&store).await;
    within(secs(5), receiver.until_delivered(56)).await;
    assert_eq!(running.handle.snapshot().report.destinations[0].failing_targets, 0);
}

#[tokio::test(start_paused = true)]
async fn an_operator_ends_the_wait_of_a_destination_whose_buffer_is_full() {
    let (store, receiver) = (database(4), Receiver::new(|_| Reply::RetryAfter(429, 3_600)));
    enqueue_keys(&store, "bad", 300);
    let _relay = start(relay(&store, &receiver).window_rows(SMALL_WINDOW));
    pass(secs(60)).await;
    receiver.answer(OK);
    resume(&store).await;
    within(secs(10), receiver.until_delivered(300)).await;
}

#[tokio::test(start_paused = true)]
async fn retry_after_is_honoured_with_any_status() {
    for keys in [1, 30] {
        let (store, receiver) = (database(4), Receiver::new(|_| Reply::RetryAfter(500, 20)));
        let ids = enqueue_keys(&store, "bad", keys);
        let running = start(relay(&store, &receiver));
        pass(secs(19)).await;
        assert!(receiver.requests() <= keys.min(12), "{} requests", receiver.requests());
        pass(secs(101)).await;
        assert!(ids.iter().flat_map(|id| gaps(&receiver.requests_for(*id))).all(|gap| gap >= secs(20)));
        receiver.answer(OK);
        within(secs(45), receiver.until_delivered(keys)).await;
        assert_eq!(running.stop().await.dead, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_messages_delay_only_their_keys() {
    for (slow, limit) in [(1, secs(1)), (40, secs(5))] {
        for receiver in Receiver::layouts(|| Receiver::failing(Reply::Slow(12))) {
            let store = database(4);
            enqueue_keys(&store, "bad", slow);
            let running = start(relay(&store, &receiver));
            let waited = live_traffic(&store, &receiver, 100, millis(250)).await;
            assert!(waited <= limit, "beside {slow}, a message waited {waited:?}");
            assert_eq!(running.stop().await.dead, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn more_hanging_messages_than_may_be_in_flight_delay_no_other() {
    let hanging = || Receiver::new(|record| if record.event_type == "live" { OK } else { Reply::Slow(60) });
    for (layout, receiver) in Receiver::layouts(hanging).into_iter().enumerate() {
        let store = database(4);
        enqueue(&store, &many(600, |key| message(&format!("bad{}", key % 100), key)));
        let running = start(relay(&store, &receiver));
        let waited = live_traffic(&store, &receiver, 200, millis(200)).await;
        assert!(waited <= secs(10), "layout {layout}: a healthy message waited {waited:?}");
        running.handle.abandon();
    }
}

#[tokio::test(start_paused = true)]
async fn many_targets_recover_together_while_others_are_healthy() {
    let (store, receiver) = (database(4), Receiver::failing(Reply::Status(503)).by_key());
    enqueue_keys(&store, "bad", 500);
    let _relay = start(relay(&store, &receiver));
    live_traffic(&store, &receiver, 60, millis(250)).await;
    receiver.answer(OK);
    within(secs(15), receiver.until_delivered(560)).await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_message_becomes_a_dead_letter_but_a_hanging_receiver_costs_nothing() {
    for receiver in one_url(|| Receiver::failing(Reply::Slow(12))) {
        let store = database(4);
        let slow = enqueue_keys(&store, "bad", 1)[0];
        enqueue_keys(&store, "good", 20);
        let running = start(relay(&store, &receiver).retry(RetryPolicy::default().max_attempts(3)));
        pass(secs(80)).await;
        assert_eq!((state(&store, slow), receiver.requests_for(slow).len()), (State::Dead, 3));
        receiver.answer(Reply::Slow(12));
        enqueue_keys(&store, "good", 20);
        pass(secs(120)).await;
        assert_eq!(running.stop().await.dead, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_dead_lettered_while_every_request_fails() {
    for (keys, total, warm) in [(1, 3, 0), (3, 30, 10), (50, 200, 0), (50, 200, 80)] {
        for receiver in Receiver::layouts(|| Receiver::new(|_| OK)) {
            let (store, messages) = (database(4), many(total, |n| message("good", n % keys)));
            enqueue(&store, &messages);
            let running = start(relay(&store, &receiver));
            while receiver.requests() < warm {
                pass(millis(1)).await;
            }
            receiver.answer(Reply::Status(401));
            let before = receiver.requests();
            pass(secs(30)).await;
            assert!(
                receiver.requests() - before <= keys * 10 + 200,
                "{keys}: {}",
                receiver.requests() - before
            );
            receiver.answer(OK);
            within(secs(30), receiver.until_delivered(total)).await;
            assert_eq!(running.stop().await.dead, 0, "{keys} keys");
            assert_delivered_in_order(&messages, &receiver);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_fails_while_others_succeed_is_dead_lettered_after_five_attempts() {
    for receiver in one_url(|| Receiver::failing(Reply::Status(500))) {
        let store = database(4);
        let poison = enqueue_keys(&store, "bad", 1)[0];
        enqueue_keys(&store, "good", 20);
        let _relay = start(relay(&store, &receiver));
        pass(secs(30)).await;
        assert_eq!((state(&store, poison), attempts(&store, poison)), (State::Dead, 5));
        assert_eq!(receiver.requests_for(poison).len(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn many_messages_that_fail_at_one_url_delay_no_others_and_are_dead_lettered() {
    let (store, receiver) = (database(4), Receiver::failing(Reply::Status(500)));
    enqueue_keys(&store, "bad", 300);
    let running = start(relay(&store, &receiver).window_rows(SMALL_WINDOW));
    let waited = live_traffic(&store, &receiver, 160, millis(250)).await;
    assert!(waited <= secs(5), "{waited:?}");
    assert_eq!(running.stop().await.dead, 300);
}

#[tokio::test(start_paused = true)]
async fn failures_count_only_after_the_grace_period() {
    for receiver in Receiver::layouts(|| Receiver::new(|_| Reply::Status(404))) {
        let store = database(4);
        enqueue_keys(&store, "bad", 20);
        let running = start(relay(&store, &receiver).grace_period(secs(30)));
        pass(secs(29)).await;
        assert_eq!(count(&store, State::Dead), 0);
        pass(secs(35)).await;
        assert_eq!(running.stop().await.dead, 20);

        enqueue_keys(&store, "bad", 20);
        let running = start(relay(&store, &receiver).grace_period(secs(0)));
        pass(secs(20)).await;
        assert_eq!(running.stop().await.dead, 20);
    }
}

/// Asserts that at least 80 % of the requests succeed and that the workers are kept busy.
async fn small_receiver(workers: usize, each: u64, total: usize) {
    for receiver in Receiver::layouts(|| Receiver::new(|_| OK)) {
        let (store, receiver) = (database(1), receiver.with_workers(workers, millis(each)));
        enqueue_keys(&store, "good", total);
        // As in the command line, the relay's timeout only backs up the publisher's.
        let running = start(relay(&store, &receiver).publish_timeout(secs(20)));
        let limit = millis(each * (total / workers) as u64 * 5 / 4 + each * 45);
        let result = tokio::time::timeout(limit, receiver.until_delivered(total)).await;
        let (requests, delivered) = (receiver.requests(), receiver.delivered().len());
        assert!(
            result.is_ok() && requests * 80 <= total * 100,
            "{workers} workers: {delivered} of {requests}"
        );
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_does_not_overload_a_small_receiver() {
    small_receiver(4, 250, 400).await;
    small_receiver(1, 1_000, 150).await;
}

#[tokio::test(start_paused = true)]
async fn the_concurrency_grows_at_a_slow_receiver_whose_responses_arrive_together() {
    small_receiver(60, 6_000, 900).await;
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_sheds_load_is_kept_busy_and_is_not_an_outage() {
    for (status, workers, total) in [(429, 4, 400), (503, 4, 400), (429, 20, 800), (503, 20, 800)] {
        for receiver in Receiver::layouts(|| Receiver::new(|_| OK)) {
            let (store, events) = (database(1), Events::new());
            let receiver = receiver.with_workers(workers, millis(250)).shedding(status);
            enqueue_keys(&store, "good", total);
            let running = start(relay(&store, &receiver).observer(events.clone()));
            within(millis(250 * (total / workers) as u64 * 3 / 2), receiver.until_delivered(total)).await;
            assert!(receiver.requests() * 85 <= total * 100, "{status}: {} requests", receiver.requests());
            assert!(events.count("paused") <= 2, "only the first round looks like an outage");
            assert_eq!(running.stop().await.dead, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_reported_as_throttling_only_if_the_receiver_asks_to_wait() {
    let cases = [(Reply::Status(503), false), (Reply::Status(429), true), (Reply::RetryAfter(503, 5), true)];
    for ((reply, is_throttled), keys) in cases.into_iter().flat_map(|case| [(case, 1), (case, 50)]) {
        let (store, receiver) = (database(4), Receiver::new(move |_| reply));
        enqueue_keys(&store, "bad", keys);
        let running = start(relay(&store, &receiver));
        pass(secs(20)).await;
        let outage = running.handle.snapshot().report.destinations.remove(0).outage;
        assert_eq!(outage.map(|outage| outage.throttled), Some(is_throttled), "{reply:?}, {keys} keys");
        assert!(receiver.requests() <= 40, "{reply:?}: {} requests", receiver.requests());
    }
}

#[tokio::test(start_paused = true)]
async fn concurrency_grows_to_the_limit_or_is_fixed_there() {
    for (is_fixed, after) in [(true, millis(100)), (false, secs(7))] {
        let (store, receiver) = (database(4), Receiver::new(|_| Reply::Slow(1)));
        enqueue_keys(&store, "good", 800);
        let running = start(relay(&store, &receiver).fixed_concurrency(is_fixed));
        pass(after).await;
        assert_eq!(running.handle.snapshot().destinations[0].in_flight, 256);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_is_probed_once_a_second_and_refilled_promptly() {
    type Capacity = fn(u64) -> u64;
    let later: Capacity = |seconds| if seconds < 60 { 0 } else { 200 };
    let cases: [(bool, Capacity, _, _); 3] =
        [(false, later, 270, 75), (false, |seconds| seconds * 20, 900, 15), (true, later, 4_500, 75)];
    for (by_key, capacity, max_nacks, seconds) in cases {
        let (store, began, taken) = (database(4), Instant::now(), std::cell::Cell::new(0));
        let receiver = Receiver::new(move |_| {
            let has_capacity = taken.get() < capacity(began.elapsed().as_secs());
            taken.set(taken.get() + u64::from(has_capacity));
            if has_capacity { OK } else { Reply::Nack }
        });
        let receiver = if by_key { receiver.by_key() } else { receiver.by_event_type() };
        enqueue_keys(&store, "good", 200);
        let running = start(relay(&store, &receiver).fixed_concurrency(true));
        within(secs(seconds), receiver.until_delivered(200)).await;
        assert!(receiver.requests() - 200 <= max_nacks, "{} nacks", receiver.requests() - 200);
        assert_eq!(running.stop().await.dead, 0);
    }
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ten_thousand_keys_of_a_failing_target_delay_no_other() {
        failing_target(10_000, DEFAULT_WINDOW).await;
    }

    #[tokio::test(start_paused = true)]
    async fn other_large_backlogs_of_failing_targets_delay_no_other() {
        other_backlogs(5_000, DEFAULT_WINDOW).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_overloads_no_receiver() {
        for (workers, each, total) in [(4, 250, 2_000), (2, 3_000, 300), (200, 6_000, 3_000)] {
            small_receiver(workers, each, total).await;
        }
    }
}
