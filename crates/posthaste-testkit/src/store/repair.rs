//! Repairs by filter. Part of [`operations_conformance!`](crate::operations_conformance).

use posthaste::ops::{Action, Filter, Plan, Repair, StateFilter};
use posthaste::{DueRecords, FetchRequest, Keys, Outcome, ReadRequest, Record, RelayId, Scan, State};
use uuid::Uuid;

use super::fixture::StoreFixture;
use super::search::{by_key, check, every_state, filter, operations, with_reversed_ids};
use super::support::{
    LONG, Relay, VERY_LONG, dead, delayed, enqueue, everything, fetch, find_now, keyed, labels_of, ok,
    read_all, retry, show,
};

async fn plan(f: &dyn StoreFixture, action: Action, filter: Filter) -> Plan {
    ok(operations(f).plan(&Repair::new(action, filter), |_| {}).await, "plan")
}

async fn apply(f: &dyn StoreFixture, action: Action, filter: Filter) -> u64 {
    ok(plan(f, action, filter).await.apply_all().await, "apply_all")
}

/// Reads the revision as a relay with a full buffer does: by a scan of no rows.
async fn revision(f: &dyn StoreFixture, record: &Record) -> i64 {
    let at = Some(record.position);
    let scans = vec![Scan { lane: record.lane, after: at, until: at, due: DueRecords::Skip }];
    let read =
        ReadRequest { scans, keys: Keys::Only(Vec::new()), max_rows: 1, max_scanned: 1, ..everything(f) };
    fetch(f, &FetchRequest::new(read)).await.page.reached[0].revision
}

pub async fn a_plan_selects_what_is_eligible_and_changes_nothing(f: &dyn StoreFixture) {
    let ids = every_state(f).await;
    for (action, total) in [
        (Action::Cancel, 6),
        (Action::Retry, 2),
        (Action::Replay, 1),
        (Action::Redrive, 2),
        (Action::Discard, 2),
        (Action::Purge, 1),
    ] {
        let all = plan(f, action, Filter::default()).await;
        assert_eq!((all.total(), all.may_be_in_flight()), (total, 0), "{action:?}");
        let named = plan(f, action, Filter::by_ids(ids.clone())).await;
        assert_eq!((named.total(), named.skipped().len() as u64), (total, 9 - total), "{action:?}");
    }
    Relay::join(f).await;
    assert_eq!(plan(f, Action::Cancel, Filter::default()).await.may_be_in_flight(), 1);
}

pub async fn cancelling_releases_no_selected_message_and_can_be_undone(f: &dyn StoreFixture) {
    let ids = every_state(f).await;
    let mut cancel = plan(f, Action::Cancel, by_key("a")).await;
    while !cancel.is_finished() {
        assert_eq!(ok(cancel.apply_batch(1).await, "apply_batch"), 1);
        assert!(labels_of(&read_all(f).await, "a").is_empty());
    }
    let cancelled = filter(|it| it.state = Some(StateFilter::Cancelled));
    check(&operations(f), &cancelled, "delayed blocked.1").await;
    enqueue(f, &[keyed("a", "later")]).await;
    assert_eq!(labels_of(&read_all(f).await, "a"), ["later"]);
    assert_eq!(apply(f, Action::Redrive, cancelled).await, 2);
    assert_eq!(labels_of(&read_all(f).await, "a"), ["delayed", "blocked.1", "later"]);
    assert_eq!(show(f, ids[3]).await.info.state, State::Dead);
}

pub async fn a_retry_keeps_attempts_and_order(f: &dyn StoreFixture) {
    every_state(f).await;
    let second = enqueue(f, &[keyed("a", "second").delay(VERY_LONG)]).await;
    let mut early = plan(f, Action::Retry, Filter::by_ids(second)).await;
    assert!(early.warnings()[0].contains("stay blocked"));
    assert_eq!(ok(early.apply_all().await, "apply_all"), 1);
    assert!(labels_of(&read_all(f).await, "a").is_empty());
    assert_eq!(apply(f, Action::Retry, Filter::default()).await, 2);
    assert_eq!(labels_of(&read_all(f).await, "a"), ["delayed"]);
    assert_eq!(find_now(f, "failed").await.attempts, 1);
}

pub async fn a_replay_keeps_the_original_order_across_batches(f: &dyn StoreFixture) {
    with_reversed_ids(f).await;
    let (relay, originals) = (Relay::join(f).await, read_all(f).await);
    for record in &originals {
        relay.settle(record, Outcome::Processed).await;
    }
    enqueue(f, &[keyed("a", "newer")]).await;
    let mut batches = plan(f, Action::Replay, Filter::default()).await;
    for original in originals {
        ok(batches.apply_batch(2).await, "apply_batch");
        let expected = [Record { held_back: true, ..original }];
        assert_eq!(read_all(f).await, expected);
        relay.settle(&expected[0], Outcome::Processed).await;
    }
    assert_eq!(batches.changed(), 5);
    assert_eq!(labels_of(&read_all(f).await, "a"), ["newer"]);
}

pub async fn a_repair_applies_once_and_changes_the_revision(f: &dyn StoreFixture) {
    enqueue(f, &[keyed("a", "m")]).await;
    let (relay, record) = (Relay::join(f).await, find_now(f, "m").await);
    for (outcome, action) in [
        (Some(retry(LONG)), Action::Retry),
        (Some(Outcome::Processed), Action::Replay),
        (None, Action::Cancel),
        (None, Action::Redrive),
        (Some(dead(true)), Action::Discard),
    ] {
        if let Some(outcome) = outcome {
            relay.settle(&record, outcome).await;
        }
        let (mut outdated, before) = (plan(f, action, Filter::default()).await, revision(f, &record).await);
        assert_eq!(apply(f, action, Filter::default()).await, 1, "{action:?}");
        assert_ne!(revision(f, &record).await, before, "{action:?}");
        assert_eq!((outdated.total(), ok(outdated.apply_all().await, "apply_all")), (1, 0), "{action:?}");
    }
}

pub async fn a_late_settle_does_not_undo_a_cancellation_and_old_relays_are_fenced(f: &dyn StoreFixture) {
    for (id, gone_and_stale) in [(RelayId::random(), (1, 0)), (RelayId(Uuid::new_v4()), (0, 1))] {
        let ids = enqueue(f, &[keyed("a", "first"), keyed("a", "second"), delayed("a", "delayed")]).await;
        let relay = Relay { id, ..Relay::on(f.store()) }.renewed().await;
        apply(f, Action::Cancel, Filter::by_ids([ids[2]])).await;
        relay.settle_now(f, "first", Outcome::Processed).await;
        let record = find_now(f, "second").await;
        apply(f, Action::Cancel, Filter::default()).await;
        let report = relay.try_settle(&[(&record, retry(LONG))]).await;
        assert_eq!((report.gone, report.stale), gone_and_stale);
        assert_eq!(show(f, record.id).await.info.state, State::Dead);
        relay.leave().await;
    }
}

pub async fn a_purge_by_filter_respects_age_and_limit(f: &dyn StoreFixture) {
    every_state(f).await;
    let mut repair = Repair::new(Action::Purge, Filter::default());
    (repair.older_than, repair.include_dead, repair.limit) = (Some(LONG), true, Some(2));
    assert_eq!(ok(operations(f).plan(&repair, |_| {}).await, "plan").total(), 0);
    f.advance(LONG * 2).await;
    let mut purge = ok(operations(f).plan(&repair, |_| {}).await, "plan");
    assert_eq!((ok(purge.apply_all().await, "apply_all"), purge.dead()), (2, 1));
    check(&operations(f), &Filter::default(), "delayed blocked.1 blocked.2 blocked.3 failed dead ready")
        .await;
}
