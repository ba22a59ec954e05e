//! An operator who cancels, retries and replays messages beside running relays.

use std::collections::HashSet;
use std::time::Duration;

use posthaste::ops::{Action, Filter, Operations, Repair};
use tokio::time::sleep;

use super::config::pick;
use super::oracle::{CANCEL_LATENCY, DestinationCondition};
use super::workload::{NEVER, Spec, pause};
use super::world::World;

const ONE_BATCH: usize = 1_000;

/// Repairs the eligible messages that `select` accepts, given their keys, with short pauses between the batches.
async fn repair(world: &World, action: Action, batch: usize, mut select: impl FnMut(Option<usize>) -> bool) {
    let rng = &mut world.rng();
    let number = rng.u64(..);
    let mut ids: Vec<_> =
        world.oracle().eligible(action).filter(|(_, key)| select(*key)).map(|(id, _)| id).collect();
    let repair = Repair::new(action, Filter::by_ids(ids.clone()));
    let mut plan =
        Operations::new(world.admin.clone()).plan(&repair, |_| {}).await.expect("the plan succeeds");
    if action == Action::Cancel {
        ids.reverse();
    }
    for chunk in ids.chunks(batch) {
        let eligible: HashSet<_> = world.oracle().eligible(action).map(|(id, _)| id).collect();
        let expected: Vec<_> = chunk.iter().copied().filter(|id| eligible.contains(id)).collect();
        for id in &expected {
            world.oracle().repairing(action, *id, number);
            if !world.config.real_time {
                world.database().repaired(*id, action != Action::Cancel);
            }
        }
        let changed = plan.apply_batch(batch).await.expect("the batch succeeds");
        if changed != expected.len() as u64 {
            world.oracle().fail(&[], &format!("{action:?} changed {changed} of {} messages", expected.len()));
        }
        if !plan.is_finished() {
            pause(rng, 10).await;
        }
    }
}

pub(super) async fn at_random(world: &World) {
    if !world.config.repairs {
        return;
    }
    let rng = &mut world.rng();
    for _ in 0..rng.u8(4..16) {
        pause(rng, 300).await;
        let action = pick(rng, &[Action::Cancel, Action::Retry, Action::Replay]);
        let (batch, percent) = (pick(rng, &[1, 5, ONE_BATCH]), pick(rng, &[10, 50, 100]));
        repair(world, action, batch, |_| rng.u8(..100) < percent).await;
    }
}

fn expect_delivered(world: &World, expected: usize) -> Result<(), String> {
    let delivered = world.oracle().delivered;
    if delivered == expected { Ok(()) } else { Err(format!("{delivered} deliveries instead of {expected}")) }
}

pub(super) async fn blocked_keys(world: &World) -> Result<(), String> {
    world.enqueue((0..2).map(|key| Spec::keyed(key).delayed(NEVER))).await;
    world.enqueue((0..90).map(|n| Spec::keyed(n % 3))).await;
    let relay = world.start();
    world.quiesce().await;
    let mut is_first = true;
    repair(world, Action::Cancel, 1, |_| std::mem::take(&mut is_first)).await;
    repair(world, Action::Retry, 1, |key| key == Some(1)).await;
    world.quiesce().await;
    repair(world, Action::Replay, 20, |_| true).await;
    world.enqueue((0..3).map(Spec::keyed)).await;
    world.quiesce().await;
    expect_delivered(world, 91 * 2 + 3)?;
    world.stop(relay).await
}

pub(super) async fn cancel_buffered(world: &World) -> Result<(), String> {
    let (relay, rng) = (world.start(), &mut world.rng());
    for (health, wait) in
        [(DestinationCondition::Paused, Duration::ZERO), (DestinationCondition::Down, CANCEL_LATENCY)]
            .repeat(3)
    {
        world.set_health(0, health).await;
        sleep(Duration::from_secs(1)).await;
        world.enqueue((0..world.config.window_rows + 9).map(Spec::keyed)).await;
        pause(rng, 2_000).await;
        repair(world, Action::Cancel, ONE_BATCH, |_| true).await;
        sleep(wait).await;
        world.set_health(0, DestinationCondition::Up).await;
        let before = world.oracle().delivered;
        world.enqueue([Spec::keyed(0)]).await;
        world.quiesce().await;
        expect_delivered(world, before + 1)?;
    }
    world.stop(relay).await
}

pub(super) async fn replay_during_settle(world: &World) -> Result<(), String> {
    let relay = world.start();
    for key in 0..40 {
        world.enqueue([Spec::keyed(key); 2]).await;
        while world.oracle().pending() > 0 {
            sleep(Duration::from_millis(1)).await;
        }
        repair(world, Action::Replay, ONE_BATCH, |other| other == Some(key)).await;
        world.enqueue([Spec::keyed(key)]).await;
        world.quiesce().await;
    }
    expect_delivered(world, 40 * 5)?;
    world.stop(relay).await
}
