//! Several settles in flight, for different lanes.

use std::time::Duration;

use posthaste::{ErrorKind, Message, State};
use posthaste_testkit::ScriptedPublisher;
use tokio::time::Instant;

use crate::support::*;

const PER_OUTCOME: Duration = Duration::from_micros(80);

fn backlog(settles: usize, count: usize) -> (TestStore, Vec<Message>) {
    let (store, messages) =
        (outbox(64).with_settles(settles, PER_OUTCOME), many(count, |it| keyed(it % 1_000)));
    enqueue(&store, &messages);
    (store, messages)
}

#[tokio::test(start_paused = true)]
async fn the_rate_grows_with_the_settles_that_the_store_allows() {
    let mut times = Vec::new();
    for settles in [1, 2, 4, 8] {
        let ((store, messages), publisher) = (backlog(settles, 20_000), ScriptedPublisher::default());
        let began = Instant::now();
        drain(relay(&store, &publisher)).await;
        times.push(began.elapsed());
        assert_exactly_once(&messages, publisher.log());
        assert!(store.peak_settles() <= settles);
    }
    let speedups: Vec<_> = times.iter().map(|time| times[0].div_duration_f64(*time)).collect();
    assert!(speedups[1] > 1.8 && speedups[2] > 3.2 && speedups[3] > 4.0, "{speedups:?}");
}

#[tokio::test(start_paused = true)]
async fn everyday_rates_need_one_settle_at_a_time() {
    let (store, publisher) = (outbox(64).with_settles(8, PER_OUTCOME), ScriptedPublisher::default());
    let running = start(relay(&store, &publisher));
    for step in 0..500 {
        enqueue(&store, &many(20, |index| keyed(step * 20 + index)));
        pass(millis(10)).await;
    }
    within(secs(1), store.until_settled()).await;
    running.stop().await;
    assert_eq!(store.peak_settles(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_outcomes_of_a_key_stay_in_order_while_concurrent_settles_fail() {
    let ((store, messages), publisher) = (backlog(4, 12_000), ScriptedPublisher::default());
    store.refuse_updates(&[messages[1_500].id(), messages[2_777].id()]);
    let running = start(relay(&store, &publisher));
    for fault in [Fault::Error(ErrorKind::Unavailable), Fault::Error(ErrorKind::Conflict), Fault::Panic] {
        pass(millis(40)).await;
        store.fail_once(Op::Settle, fault);
        store.fail_once(Op::Settle, fault);
    }
    pass(secs(20)).await;
    assert!(store.has_failed() && count(&store, State::Processed) > 11_950);
    store.refuse_updates(&[]);
    within(secs(30), store.until_settled()).await;
    running.stop().await;
    assert_exactly_once(&messages, publisher.log());
    assert_eq!(store.peak_settles(), 4);
    let numbers: std::collections::HashMap<_, _> = messages.iter().map(Message::id).zip(0..).collect();
    let mut next: Vec<usize> = (0..1_000).collect();
    for settlement in store.settles().iter().flat_map(|(request, _)| &request.settlements) {
        let number = numbers[&settlement.record.id];
        assert_eq!(std::mem::replace(&mut next[number % 1_000], number + 1_000), number);
    }
}
