//! The script of a random seed. Random publish and store faults continue throughout.

use fastrand::Rng;

use super::config::{Weather, pick};
use super::oracle::DestinationCondition;
use super::repairs;
use super::workload::{batch, pause};
use super::world::{Role, RunningRelay, World};

/// In real time the lease is too long to wait for lanes to be rebalanced.
fn max_relays(world: &World) -> usize {
    if world.config.real_time { 1 } else { 3 }
}

pub(super) async fn run(world: &World) -> Result<(), String> {
    let (rng, destinations) = (&mut world.rng(), world.config.destinations);
    world.enqueue(batch(&world.config, rng)).await;
    let (relays, (), ()) = tokio::join!(churn(world), produce(world), repairs::at_random(world));
    let relays = relays?;

    // The surviving relays must deliver all they can while one destination stays impaired.
    let impaired = rng.usize(..destinations);
    for destination in 0..destinations {
        let health =
            if destination == impaired { random_health(world, rng) } else { DestinationCondition::Up };
        world.set_health(destination, health).await;
    }
    produce(world).await;
    world.quiesce().await;
    world.set_health(impaired, DestinationCondition::Up).await;
    world.quiesce().await;

    // This comes last because a redrive makes relays rescan the lane, which would hide a stall.
    for _ in 0..3 {
        resolve_dead(world, rng).await;
        world.quiesce().await;
    }
    for relay in relays {
        world.stop(relay).await?;
    }

    for _ in 0..3 {
        world.enqueue(batch(&world.config, rng)).await;
    }
    pause(rng, 600).await;
    let other = (rng.bool() && max_relays(world) > 1).then(|| world.start());
    let Some(relay) = other else { return world.drain().await };
    world.drain_beside_another().await?;
    world.stop(relay).await
}

/// Runs producers whose transactions overlap, also on the same key.
async fn produce(world: &World) {
    if world.concurrent_transactions() {
        tokio::join!(producer(world), producer(world), producer(world));
    } else {
        producer(world).await;
    }
}

async fn producer(world: &World) {
    let rng = &mut world.rng();
    for _ in 0..rng.u8(2..8) {
        pause(rng, 400).await;
        let mut transaction = world.begin().await;
        let specs = batch(&world.config, rng);
        for chunk in specs.chunks(specs.len().div_ceil(rng.usize(1..4))) {
            transaction.enqueue(chunk.iter().copied()).await;
            let max_ms = if world.concurrent_transactions() { pick(rng, &[0, 0, 10, 40, 700]) } else { 0 };
            pause(rng, max_ms).await;
        }
        if rng.u8(..8) == 0 {
            transaction.rollback().await;
        } else {
            transaction.commit().await;
        }
    }
}

/// Starts and ends relays, and acts as the operator. Returns the surviving relays.
async fn churn(world: &World) -> Result<Vec<RunningRelay>, String> {
    let (rng, config) = (&mut world.rng(), &world.config);
    let mut relays = Vec::new();
    serve_all_destinations(world, &mut relays, rng);
    for _ in 0..rng.u8(2..16) {
        pause(rng, 400).await;
        let (victim, destination) = (rng.usize(..relays.len()), rng.usize(..config.destinations));
        match (rng.u8(..12), config.weather) {
            (0 | 1, _) if relays.len() < max_relays(world) => relays.push(join(world, destination, rng)),
            (2, _) => world.stop(relays.swap_remove(victim)).await?,
            (3, Weather::Storm) => world.crash(&relays.swap_remove(victim)),
            (4, Weather::Storm) => world.abandon(&relays.swap_remove(victim)),
            (5, Weather::Storm) => world.database().fail_over(rng.usize(1..40)).await,
            (6, _) if config.profile.vanish_percent > 0 => world.database().delete_blocker(rng).await,
            (7 | 8, _) => resolve_dead(world, rng).await,
            (9, _) => world.set_health(destination, random_health(world, rng)).await,
            (10 | 11, _) => world.set_health(destination, DestinationCondition::Up).await,
            _ => {}
        }
        serve_all_destinations(world, &mut relays, rng);
    }
    Ok(relays)
}

fn serve_all_destinations(world: &World, relays: &mut Vec<RunningRelay>, rng: &mut Rng) {
    for destination in 0..world.config.destinations {
        if !relays.iter().any(|relay| relay.roles[destination].serves()) {
            relays.push(join(world, destination, rng));
        }
    }
}

/// Starts a relay that serves `destination` and probably others.
fn join(world: &World, destination: usize, rng: &mut Rng) -> RunningRelay {
    let is_optional = |index| index != destination && max_relays(world) > 1;
    let role = |index| match rng.u8(..8) {
        0 | 1 if is_optional(index) => Role::Elsewhere,
        2 => Role::RateLimited,
        _ => Role::Served,
    };
    world.start_with((0..world.config.destinations).map(role).collect())
}

fn random_health(world: &World, rng: &mut Rng) -> DestinationCondition {
    use DestinationCondition::{Down, Full, PartlyDown, Paused, Slow, Up};
    let all = [Up, Paused, Slow, Down, Full, PartlyDown, PartlyDown];
    pick(rng, if world.config.weather == Weather::Calm { &all[..3] } else { &all })
}

async fn resolve_dead(world: &World, rng: &mut Rng) {
    let dead = world.oracle().dead();
    for id in dead {
        let is_reminder = world.oracle().is_cancelled_reminder(id);
        match rng.u8(..5) {
            0 => {}
            choice if choice == 1 || is_reminder => world.discard(id).await,
            _ => world.redrive(id).await,
        }
    }
}
