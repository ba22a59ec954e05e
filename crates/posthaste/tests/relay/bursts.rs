//! Bursts: one task publishes several messages to a destination that answers immediately.

use posthaste_testkit::{End, Gate, ScriptedPublisher, Step};

use crate::support::*;

/// Enough messages that the relay is publishing in bursts well before the one at `LATE`.
const MANY: usize = 1_000;
const LATE: usize = 700;

#[tokio::test(start_paused = true)]
async fn a_slow_publish_does_not_delay_the_rest_of_its_burst() {
    let (store, publisher, gate) = (outbox(4), ScriptedPublisher::default(), Gate::closed());
    let slow = enqueue_keyless(&store, MANY)[LATE];
    publisher.on(slow, [Step::publish_after(&gate)]);
    let relay = start(relay(&store, &publisher));
    within(secs(5), gate.until_waiting(1)).await;
    within(secs(5), publisher.log().until_published(MANY - 1)).await;
    gate.open();
    within(secs(5), store.until_settled()).await;
    assert_eq!(publisher.log().calls().len(), MANY, "each is tried once");
    assert_eq!(relay.stop().await.published, MANY as u64);
}

#[tokio::test(start_paused = true)]
async fn a_panic_or_hang_in_a_burst_fails_only_that_message() {
    for step in [Step::Panic, Step::Hang] {
        let (store, publisher) = (outbox(4), ScriptedPublisher::default());
        let bad = enqueue_keyless(&store, MANY)[LATE];
        publisher.on(bad, [step]);
        let relay = start(relay(&store, &publisher).publish_timeout(secs(3)));
        within(secs(10), store.until_settled()).await;
        assert_eq!(publisher.log().calls().len(), MANY + 1, "the others are tried once");
        let summary = relay.stop().await;
        assert_eq!((summary.published, summary.retried), (MANY as u64, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_publish_in_a_burst_is_dropped_when_the_lease_is_lost() {
    let (store, publisher, gate) = (outbox(4), ScriptedPublisher::default(), Gate::closed());
    let slow = enqueue_keyless(&store, MANY)[LATE];
    publisher.on(slow, [Step::publish_after(&gate)]);
    let _relay = start(relay(&store, &publisher).lease(secs(6)));
    within(secs(5), gate.until_waiting(1)).await;
    store.fail_always(&[Op::Lease], Fault::Hang);
    within(secs(7), publisher.log().until_ended(MANY)).await;
    assert_eq!(ends(publisher.log(), slow), [Some(End::Dropped)]);
}
