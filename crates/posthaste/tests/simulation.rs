//! Relays on a simulated database, under faults, on virtual time.
//!
//! - `POSTHASTE_SEED`: the first seed. Without `POSTHASTE_SEEDS`, the only one.
//! - `POSTHASTE_SEEDS`: the number of seeds for each random test. Scenarios and replays run a hundredth as many.
//! - `POSTHASTE_HISTORY`: if set, a failure prints every event.

use std::ops::Range;

use posthaste_testkit::simulation::{
    Scenario, Weather, check_replay, simulate, simulate_fan_out, simulate_scenario, simulate_spread,
};

const RANDOM_SEEDS: u64 = 25;
const MAX_FAILURES: usize = 20;

fn seeds(first: u64, count: u64, scale: fn(u64) -> u64) -> Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let (first, count) = number("POSTHASTE_SEED").map_or((first, count), |seed| (seed, 1));
    first..first + number("POSTHASTE_SEEDS").map_or(count, scale)
}

fn few_seeds() -> Range<u64> {
    seeds(0, Scenario::PROFILES, |count| (count / 100).max(Scenario::PROFILES))
}

/// Reports the first failure in full and the others in one line each.
fn check(seeds: impl IntoIterator<Item = u64>, run: impl Fn(u64) -> Result<(), String>) {
    let failures =
        seeds.into_iter().filter_map(|seed| Some(format!("POSTHASTE_SEED={seed}: {}", run(seed).err()?)));
    let failures: Vec<_> = failures.take(MAX_FAILURES).collect();
    let others: Vec<_> = failures.iter().skip(1).filter_map(|failure| failure.lines().next()).collect();
    assert!(failures.is_empty(), "{}\n{}", failures[0], others.join("\n"));
}

fn random(weather: Weather, part: u64) {
    check(seeds(part * 1_000_000, RANDOM_SEEDS, |count| count), |seed| simulate(weather, seed));
}

fn scenario(scenario: Scenario) {
    check(few_seeds(), |seed| simulate_scenario(scenario, seed));
}

#[test]
fn without_faults_every_message_is_published_exactly_once() {
    random(Weather::Calm, 0);
}

#[test]
fn destination_faults_repeat_no_acknowledged_message() {
    random(Weather::Rough, 1);
}

#[test]
fn crashes_and_store_faults_lose_nothing_and_keep_order() {
    random(Weather::Storm, 2);
}

#[test]
fn spreading_traffic_over_many_outboxes_changes_no_outcome_and_little_waiting() {
    check(seeds(3_000_000, RANDOM_SEEDS, |count| count), simulate_spread);
}

#[test]
fn a_page_that_waits_for_a_poll_stays_within_the_window() {
    check([2_001_665], |seed| simulate(Weather::Storm, seed));
}

#[test]
fn counted_attempts_do_not_lengthen_the_backoff_after_an_uncounted_failure() {
    check([3_000_045, 3_000_559], simulate_spread);
}

#[test]
fn a_fast_and_a_slow_outbox_together_do_not_look_like_a_queue() {
    check([3_000_467, 3_000_979, 3_001_692, 3_001_918], simulate_spread);
}

#[test]
fn an_outbox_whose_requests_hang_leaves_the_shared_limit_to_the_others() {
    check([3_000_518, 3_000_876, 3_001_142, 3_001_244], simulate_spread);
}

#[test]
fn a_slow_outbox_does_not_collect_all_slots_of_the_shared_limit() {
    check([3_001_082, 3_001_582, 3_001_677], simulate_spread);
}

#[test]
fn a_poison_message_with_its_own_target_is_found_behind_a_slow_backlog() {
    check([3_001_927], simulate_spread);
}

#[test]
fn fan_out_keeps_each_destination_complete_ordered_and_independent() {
    check(seeds(4_000_000, RANDOM_SEEDS, |count| count), simulate_fan_out);
}

#[test]
fn a_drain_waits_for_a_throttled_message_although_another_fails_meanwhile() {
    for (weather, seed) in
        [(Weather::Rough, 11_000_519), (Weather::Rough, 11_001_924), (Weather::Storm, 12_001_987)]
    {
        check([seed], |seed| simulate(weather, seed));
    }
}

#[test]
fn due_messages_of_keys_with_their_own_cursor_hide_no_other() {
    check([11_000_026], |seed| simulate(Weather::Rough, seed));
}

#[test]
fn a_seed_replays_exactly() {
    for weather in [Weather::Rough, Weather::Storm] {
        check(few_seeds(), |seed| check_replay(weather, seed));
    }
}

#[test]
fn a_delayed_backlog_drains_quickly() {
    scenario(Scenario::DelayedBacklog);
}

#[test]
fn a_paused_destination_starves_no_other() {
    scenario(Scenario::PausedDestination);
}

#[test]
fn a_down_destination_starves_no_other() {
    scenario(Scenario::DownDestination);
}

#[test]
fn a_slow_destination_starves_no_other() {
    scenario(Scenario::SlowDestination);
}

#[test]
fn a_mixed_backlog_drains_beside_a_paused_destination() {
    scenario(Scenario::MixedBacklog);
}

#[test]
fn a_retry_does_not_wait_for_the_backlog() {
    scenario(Scenario::RetryBeforeBacklog);
}

#[test]
fn due_messages_are_found_after_a_blocked_due_backlog() {
    scenario(Scenario::BlockedDueBacklog);
}

#[test]
fn due_messages_are_found_after_a_blocked_ready_backlog() {
    scenario(Scenario::BlockedReadyBacklog);
}

#[test]
fn a_late_commit_is_not_overtaken() {
    scenario(Scenario::LateCommit);
}

#[test]
fn vanishing_rows_leave_their_key_in_order() {
    scenario(Scenario::VanishingRows);
}

#[test]
fn a_new_key_does_not_wait_for_busy_keys() {
    scenario(Scenario::NewKey);
}

#[test]
fn four_down_destinations_do_not_delay_a_fifth() {
    scenario(Scenario::MostDestinationsDown);
}

#[test]
fn repairs_keep_each_key_in_order() {
    scenario(Scenario::Repairs);
}

#[test]
fn cancelled_messages_are_dropped_from_a_full_buffer() {
    scenario(Scenario::CancelBuffered);
}

#[test]
fn a_replay_during_a_settle_is_not_overtaken() {
    scenario(Scenario::ReplayDuringSettle);
}
