//! A relay without routes beside and after relays that use branches.

use posthaste::fan_out::{Branching, Transfer};
use posthaste::{BoxError, LeaseRequest, RelayId, Store, publish_fn};

use super::*;

/// Leaves 20 messages in each branch.
async fn fill_branches(store: &TestStore, two: &Two) -> Vec<Message> {
    drain(both(store, two)).await;
    for name in ["a", "b"] {
        store.memory().set_paused(name, true).await.expect("it is registered");
    }
    let messages = send(store, 20);
    drain(both(store, two)).await;
    for name in ["a", "b"] {
        store.memory().set_paused(name, false).await.expect("it is registered");
    }
    messages
}

#[tokio::test(start_paused = true)]
async fn each_side_waits_for_the_other_in_every_rollout_and_rollback() {
    for name in [None, Some("a")] {
        let (store, two) = (outbox(4), Two::default());
        let start_old = || start(name.into_iter().fold(single(&store, &two), RelayBuilder::publisher_name));
        let mut old = start_old();
        let (mut all, mut listed) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            pass(secs(5)).await;
            let new = start(both(&store, &two));
            all.extend(send(&store, 20));
            pass(secs(5)).await;
            assert!(new.handle.is_ready() && new.handle.snapshot().lanes_held == 0);

            old.stop().await;
            pass(secs(5)).await;
            old = start_old();
            let messages = send(&store, 100);
            all.extend(messages.clone());
            listed.extend(messages);
            pass(secs(5)).await;
            assert!(old.handle.is_ready() && old.handle.snapshot().lanes_held == 0);
            new.stop().await;
        }
        old.stop().await;
        assert_exactly_once(&all, two.a.log());
        assert_exactly_once(&listed, two.b.log());
    }
}

#[tokio::test(start_paused = true)]
async fn two_of_them_finish_their_branch_and_report_the_other() {
    let (store, two) = (outbox(4), Two::default());
    let early = fill_branches(&store, &two).await;
    let all = [early.clone(), send(&store, 30)].concat();
    let relays = [(); 2].map(|()| start(single(&store, &two).publisher_name("a")));
    pass(secs(30)).await;
    for relay in &relays {
        let snapshot = relay.handle.snapshot();
        assert!(snapshot.ready && snapshot.lanes_held == 4, "{snapshot:?}");
        assert_eq!(snapshot.stranded, [("b".to_owned(), 20)].into());
    }
    assert_exactly_once(&all, two.a.log());

    let again = start(both(&store, &two));
    for relay in relays {
        relay.stop().await;
    }
    pass(secs(30)).await;
    assert_exactly_once(&early, two.b.log());
    assert_eq!(again.handle.snapshot().stranded.values().sum::<u64>(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_parked_copy_holds_up_only_its_own_key_after_a_rollback() {
    let (store, two) = (outbox(4), Two::default());
    let parked = enqueue_key(&store, "key", 1)[0];
    two.a.always(parked, Step::Fail(FailureClass::Rejected));
    drain(both(&store, &two).on_dead(DeadPolicy::Park)).await;
    let blocked = enqueue_key(&store, "key", 1)[0];
    let other = enqueue_key(&store, "other", 1)[0];

    let relay = || single(&store, &two).publisher_name("a").on_dead(DeadPolicy::Park);
    drain(relay()).await;
    two.a.always(parked, Step::Publish);
    repair(&store, Action::Redrive, Filter::by_ids([parked])).await;
    drain(relay()).await;
    assert_eq!(two.a.log().published(), [other, parked, blocked]);
}

#[tokio::test(start_paused = true)]
async fn it_obeys_a_pause_under_either_name() {
    for name in ["default", "a"] {
        let (store, two) = (outbox(4), Two::default());
        drain(single(&store, &two)).await;
        fill_branches(&store, &two).await;
        for (is_paused, published) in [(true, 0), (false, 20)] {
            store.memory().set_paused(name, is_paused).await.unwrap();
            assert_eq!(drain(single(&store, &two).publisher_name("a")).await.published, published, "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn it_stands_by_and_takes_over_if_its_destination_has_no_branch() {
    let (store, two) = (outbox(4), Two::default());
    two.b.otherwise(Step::Fail(FailureClass::Unavailable));
    let routed = Relay::recommended(Arc::new(store.memory().clone()))
        .destination(Destination::new("a", two.a.clone()))
        .destination(Destination::new("b", two.b.clone()).branch(true))
        .route("audit", "b")
        .route("*", "a");
    let new = start(routed);
    enqueue(&store, &[Message::new("audit")]);
    pass(secs(1)).await;
    let old = start(single(&store, &two).publisher_name("a"));
    pass(secs(5)).await;
    assert!(old.handle.is_ready() && old.handle.snapshot().lanes_held == 0);

    new.stop().await;
    let messages = send(&store, 20);
    pass(secs(5)).await;
    assert_exactly_once(&messages, two.a.log());
    assert_eq!(old.handle.snapshot().stranded["b"], 1);
}

/// Takes the lease of a relay that fills branches, and never renews it.
async fn crash_a_relay(store: &TestStore) {
    let mut request = LeaseRequest::new(RelayId::random(), secs(10));
    request.destinations = vec!["(fan-out)".to_owned()];
    store.memory().lease(&request).await.expect("the store works");
}

#[tokio::test(start_paused = true)]
async fn a_drain_fails_until_the_lease_of_a_crashed_relay_has_expired() {
    let (store, two) = (outbox(4), Two::default());
    let all = [fill_branches(&store, &two).await, send(&store, 30)].concat();
    crash_a_relay(&store).await;
    let refused = single(&store, &two).publisher_name("a").build().unwrap().drain().await;
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::RelayConflict);

    pass(secs(11)).await;
    drain(single(&store, &two).publisher_name("a")).await;
    assert_exactly_once(&all, two.a.log());
}

#[tokio::test(start_paused = true)]
async fn it_does_not_overtake_a_move_that_commits_after_its_relay_has_lost_the_lease() {
    let (store, two) = (outbox(4), Two::default());
    enqueue_key(&store, "key", 2);
    let (sender, records) = std::sync::mpsc::channel();
    let reader = publish_fn(move |record| {
        sender.send(record).unwrap();
        std::future::pending::<Result<(), BoxError>>()
    });
    let reading = start(builder(&store).publisher(reader).drain_timeout(millis(1)));
    pass(secs(1)).await;
    reading.stop().await;

    store.memory().register(&["branch:a".to_owned()]).await.unwrap();
    store.memory().set_paused("branch:a", true).await.unwrap();
    store.memory().set_paused("default", true).await.unwrap();
    crash_a_relay(&store).await;
    let old = start(single(&store, &two));
    pass(secs(30)).await;
    assert!(old.handle.is_ready());

    let mut late = Transfer::default();
    late.records.push(records.try_recv().unwrap());
    late.copies.insert("a".to_owned(), late.records.clone());
    assert_eq!(store.memory().transfer(&late).await.unwrap(), 1);
    store.memory().set_paused("default", false).await.unwrap();
    pass(secs(30)).await;
    assert!(two.a.log().published().is_empty());
    assert!(old.handle.snapshot().store_error.unwrap().contains("publisher_name"));
}
