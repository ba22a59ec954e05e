//! A poison message kills the process, and with it the relays of all outboxes.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{BoxError, MessageId, RelayGroup, RetryPolicy, State, publish_fn};
use tokio::sync::Notify;

use crate::crash_recovery::after_a_crash;
use crate::support::*;

const MAX_ATTEMPTS: u32 = 3;

/// Restarts a process until all messages are settled, and checks the attempts of healthy ones after each crash. Returns
/// the number of crashes.
async fn run(stores: &[TestStore], poison: MessageId, kills_after: Duration, latency: Duration) -> u64 {
    for crashes in 0..40 {
        let (group, killed) = (RelayGroup::new(), Arc::new(Notify::new()));
        let kill = killed.clone();
        let publisher = Arc::new(publish_fn(move |record| {
            let kill = kill.clone();
            async move {
                if record.id == poison {
                    pass(kills_after).await;
                    kill.notify_one();
                    std::future::pending::<()>().await;
                }
                pass(latency).await;
                Ok::<_, BoxError>(())
            }
        }));
        let views: Vec<_> = stores.iter().map(TestStore::other_view).collect();
        let retry = RetryPolicy::fixed(secs(1)).max_attempts(MAX_ATTEMPTS);
        let join = |(view, seed)| {
            start(relay(view, &publisher).group(&group).lease(secs(2)).retry(retry).seed(seed))
        };
        let relays: Vec<_> = views.iter().zip(crashes * 100..).map(join).collect();
        let settled = async {
            for view in &views {
                view.until_settled().await;
            }
        };
        tokio::select! {
            biased;
            () = killed.notified() => {}
            () = within(secs(600), settled) => return crashes,
        }
        views.iter().for_each(|view| view.fail_always(&Op::ALL, Fault::Hang));
        relays.iter().for_each(|relay| relay.task.abort());
        for info in stores.iter().flat_map(|store| store.memory().messages()).map(|message| message.info) {
            assert!(info.id == poison || info.state == State::Processed || info.attempts == 0, "{info:?}");
        }
    }
    panic!("the process keeps crashing");
}

#[tokio::test(start_paused = true)]
async fn only_the_poison_message_loses_attempts() {
    // The outboxes, the healthy messages of each, the time until the poison kills, and the latency of the others.
    for (outboxes, each, kills_after, latency) in [
        (4, 5, 20, 3_000),
        (1, 15, 20, 3_000),
        (16, 1, 20, 3_000),
        (4, 5, 2_000, 5),
        (3, 4, 2_000, 3_000),
        (8, 60, 0, 5),
        (2, 30, 20, 3_000),
    ] {
        for index in [0, outboxes - 1] {
            let stores: Vec<_> = (0..outboxes).map(|_| database(4)).collect();
            stores.iter().for_each(|store| _ = enqueue(store, &many(each, keyed)));
            let poison = enqueue_one(&stores[index], keyed("poison"));
            let crashes = run(&stores, poison, millis(kills_after), millis(latency)).await;
            let dead: usize = stores.iter().map(|store| count(store, State::Dead)).sum();
            assert_eq!((dead, state(&stores[index], poison)), (1, State::Dead));
            // A restart tests about ten slow suspects.
            assert!(
                crashes <= u64::from(MAX_ATTEMPTS) + 5 + (outboxes * each) as u64 / 4,
                "{crashes} crashes with {outboxes} outboxes"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_takeover_in_one_outbox_does_not_delay_the_others() {
    let (group, publisher) = (RelayGroup::new(), CountingPublisher::new(millis(50)));
    let (taken, other) = (outbox(4), outbox(4));
    enqueue_keyless(&taken, 500);
    after_a_crash(&taken, 16).await;
    enqueue(&other, &many(200, |_| unkeyed("other")));
    let _relays = [&taken, &other].map(|store| start(relay(store, &publisher).group(&group)));
    within(secs(1), publisher.until_published("other", 200)).await;
}

#[tokio::test(start_paused = true)]
async fn a_few_suspects_that_hang_do_not_use_up_a_recovery() {
    // The seed decides whether the suspects can be published together.
    for seed in 0..12 {
        let receiver = Receiver::failing(Reply::Slow(60));
        let store = outbox(1);
        let event_type = |index| if index < 3 || index == 30 { "bad" } else { "good" };
        enqueue(&store, &many(60, |index| unkeyed(event_type(index))));
        after_a_crash(&store, 16).await;

        let running = start(relay(&store, &receiver).seed(seed));
        pass(secs(1)).await;
        enqueue_one(&store, unkeyed("later"));
        within(secs(7), receiver.until_delivered(57)).await;
        running.handle.abandon();
    }
}
