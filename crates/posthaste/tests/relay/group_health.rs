//! The relays of a group share what they learn about a target.

use std::sync::Arc;

use posthaste::{Admin, DestinationState, RelayGroup, State};

use crate::support::*;

/// Enqueues a healthy message every 100 ms.
async fn trickle(store: &TestStore, messages: usize) {
    for _ in 0..messages {
        enqueue_one(store, unkeyed("good"));
        pass(millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_bad_message_in_a_quiet_outbox_is_dead_lettered_if_its_target_accepts_others() {
    let failing = || Receiver::failing(Reply::Status(500));
    for (receiver, expected) in [(failing(), 1), (failing().by_event_type(), 0)] {
        let (group, receiver, stores) = (RelayGroup::new(), Arc::new(receiver), [database(4), database(4)]);
        let _relays = stores.each_ref().map(|store| start(relay(store, &receiver).group(&group)));
        enqueue_one(&stores[0], unkeyed("bad"));
        trickle(&stores[1], 900).await;
        assert_eq!(count(&stores[0], State::Dead), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_successes_of_another_publisher_are_no_evidence() {
    let (group, stores) = (RelayGroup::new(), [database(4), database(4)]);
    let _relays = [(&stores[0], Reply::Status(500)), (&stores[1], OK)]
        .map(|(store, reply)| start(relay(store, &Arc::new(Receiver::new(move |_| reply))).group(&group)));
    let id = enqueue_one(&stores[0], keyless());
    trickle(&stores[1], 900).await;
    assert_eq!(attempts(&stores[0], id), 0);
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_holds_for_every_outbox_until_one_has_a_message_accepted() {
    let asking = || Receiver::new(|_| Reply::RetryAfter(429, 600));
    for receiver in [asking(), asking().by_event_type()].map(Arc::new) {
        let (group, stores) = (RelayGroup::new(), [database(4), database(4), database(4)]);
        let relays = stores.each_ref().map(|store| start(relay(store, &receiver).group(&group)));
        for store in &stores {
            enqueue_one(store, keyless());
            pass(secs(5)).await;
        }
        assert_eq!(receiver.requests(), 1);
        let snapshot = relays[2].handle.snapshot();
        let is_throttled = matches!(snapshot.destinations[0].state, DestinationState::Throttled { .. });
        assert!(is_throttled || snapshot.report.destinations[0].failing_targets == 1, "{snapshot:?}");

        receiver.answer(OK);
        stores[1].memory().end_backoff().await.unwrap();
        within(secs(3), receiver.until_delivered(3)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_of_one_target_holds_for_no_other() {
    let receiver = Arc::new(Receiver::failing(Reply::RetryAfter(429, 600)).by_event_type());
    let (group, stores) = (RelayGroup::new(), [database(4), database(4)]);
    let relays = stores.each_ref().map(|store| start(relay(store, &receiver).group(&group)));
    enqueue_one(&stores[0], unkeyed("bad"));
    trickle(&stores[1], 20).await;
    within(secs(1), receiver.until_delivered(20)).await;
    assert_eq!(relays[1].handle.snapshot().report.destinations[0].failing_targets, 0);
}
