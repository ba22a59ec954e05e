use super::round::Sample;
use super::verdict::{Receiver, Verdict};
use super::*;
use crate::clock::test_instant;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A controller, and the time of its latest event.
struct Scene {
    controller: Controller,
    now: Instant,
}

impl Scene {
    fn new(timeout: Option<Duration>) -> Self {
        let now = test_instant();
        Self { controller: Controller::new(Bounds::new(100, timeout), now), now }
    }

    fn with_limit(limit: usize) -> Self {
        let mut scene = Self::new(Some(TIMEOUT));
        scene.waves(1_000, &[10; 8]);
        scene.controller.window.lower(limit);
        assert_eq!(scene.controller.limit(), limit);
        scene
    }

    fn search(&self) -> &Search {
        self.controller.search.as_ref().expect("requests have overlapped")
    }

    /// Starts this many attempts at once.
    fn start(&mut self, count: usize) -> Vec<Attempt> {
        let attempt = |in_flight| {
            let start = Start { number: self.controller.latest + 1, at: self.now };
            self.controller.on_start(start, in_flight, Role::Searches { share: 1.0 });
            Attempt { start, ..Attempt::numbered(start.number) }
        };
        (1..=count).map(attempt).collect()
    }

    fn start_repeats(&mut self, count: usize) -> Vec<Attempt> {
        let mut attempts = self.start(count);
        attempts.iter_mut().for_each(|attempt| attempt.queue_key.is_repeat = true);
        attempts
    }

    fn accept(&mut self, attempts: &[Attempt], millis: u64) {
        for attempt in attempts {
            self.now = attempt.start.at + Duration::from_millis(millis);
            self.controller.on_accept(attempt, false, self.now);
        }
    }

    /// Returns the limit afterwards.
    fn fail(&mut self, attempts: &[Attempt], congestion: Congestion, after: Duration) -> usize {
        for attempt in attempts {
            self.now = attempt.start.at + after;
            self.controller.on_failure(attempt, after == TIMEOUT, Some(congestion), self.now);
        }
        self.controller.limit()
    }

    /// Runs waves of up to `demand` attempts that take these milliseconds. Returns the limit after the last.
    fn waves(&mut self, demand: usize, latencies: &[u64]) -> usize {
        for millis in latencies {
            let attempts = self.start(self.controller.limit().min(demand));
            self.accept(&attempts, *millis);
        }
        self.controller.limit()
    }
}

#[test]
fn the_limit_doubles_while_it_is_used() {
    let adaptive = || Scene::new(Some(TIMEOUT));
    assert_eq!(adaptive().waves(1_000, &[10; 2]), 16);
    assert_eq!(adaptive().waves(1_000, &[10; 8]), 100);
    assert_eq!(adaptive().waves(20, &[10; 8]), 32);
}

#[test]
fn a_limit_that_is_raised_during_a_trial_keeps_climbing() {
    let mut scene = Scene::new(Some(TIMEOUT));
    assert_eq!(scene.waves(1_000, &[200; 2]), 16);

    scene.controller.raise(32);
    assert_eq!(scene.waves(1_000, &[200]), 64);
}

#[test]
fn a_trial_of_a_low_limit_is_short_if_responses_are_slow() {
    let mut scene = Scene::with_limit(100);
    // The round in which the latency changes has a large spread.
    let mut latencies = [10, 10, 10, 2_500].into_iter().cycle().take(100);
    while scene.waves(12, &[latencies.next().expect("a trial begins")]) >= 12 {}

    let began = scene.now;
    while scene.waves(12, &[2_500]) < 12 {}
    assert!(scene.now - began <= Duration::from_secs(35), "{:?}", scene.now - began);
}

#[test]
fn a_receiver_is_paced_only_while_it_responds_and_does_not_throttle() {
    let mut scene = Scene::new(Some(TIMEOUT));
    scene.waves(1_000, &[200; 2]);
    assert!(scene.controller.is_paced(scene.now));
    assert!(!scene.controller.is_paced(scene.now + TIMEOUT / 2));

    let attempts = scene.start(16);
    scene.fail(&attempts, Congestion::Throttling, Duration::ZERO);
    assert!(!scene.controller.is_paced(scene.now));
}

#[test]
fn latency_cuts_nothing_without_a_latency_limit() {
    assert_eq!(Scene::new(None).waves(1_000, &[10, 9_000, 4_500]), 100);
}

#[test]
fn throttling_halves_the_limit_once_and_growth_is_then_slow() {
    let mut scene = Scene::with_limit(32);
    let attempts = scene.start(32);
    assert_eq!(scene.fail(&attempts, Congestion::Throttling, Duration::ZERO), 16);
    assert_eq!(scene.waves(1_000, &[10]), 17);
}

#[test]
fn a_rare_refusal_costs_its_slot_until_the_next_success() {
    let mut scene = Scene::with_limit(32);
    let attempts = scene.start(32);
    assert_eq!(scene.fail(&attempts[31..], Congestion::Failure, Duration::ZERO), 31);

    scene.accept(&attempts[..1], 10);
    assert!(scene.controller.limit() >= 32);
}

#[test]
fn refusals_above_a_steady_load_count_although_the_limit_is_not_used_up() {
    let mut scene = Scene::new(Some(TIMEOUT));
    let mut refusals = 0;
    for _ in 0..100 {
        // The receiver takes three requests, and the relay has up to four.
        let attempts = scene.start(scene.controller.limit().min(4));
        let (taken, refused) = attempts.split_at(attempts.len().min(3));
        refusals += refused.len();
        scene.fail(refused, Congestion::Failure, Duration::ZERO);
        scene.accept(taken, 10);
    }
    assert!(refusals <= 30, "{refusals}");
}

#[test]
fn a_burst_that_is_mostly_refused_leaves_the_slots_that_the_receiver_has_taken() {
    let mut scene = Scene::with_limit(100);
    let attempts = scene.start(100);
    assert_eq!(scene.fail(&attempts[16..], Congestion::Failure, Duration::ZERO), 16);
}

#[test]
fn an_early_failure_that_is_blamed_on_its_message_cuts_nothing() {
    let mut scene = Scene::with_limit(100);
    let attempts = scene.start(40);
    assert_eq!(scene.fail(&attempts, Congestion::BlamedFailure, TIMEOUT / 10), 100);
}

#[test]
fn refusals_become_normal_if_cuts_do_not_help() {
    let now = test_instant();
    let may_help = |loads: [usize; 4]| {
        let mut refusals = Refusals::default();
        loads.map(|load| refusals.cut(load, now))
    };
    assert_eq!(may_help([64, 33, 17, 9]), [true, true, true, false]);
    assert_eq!(may_help([64, 33, 30, 17]), [true; 4]);
}

#[test]
fn timeouts_in_order_cut_the_limit_and_overtaken_ones_do_not() {
    let mut scene = Scene::with_limit(100);
    let attempts = scene.start(60);
    scene.accept(&attempts[10..11], 10);
    assert_eq!(scene.fail(&attempts[..10], Congestion::BlamedFailure, TIMEOUT), 100);
    assert_eq!(scene.fail(&attempts[11..], Congestion::Failure, TIMEOUT), 3);
}

#[test]
fn an_overload_restarts_the_search_although_refusals_have_cut_the_window() {
    let mut scene = Scene::with_limit(100);
    let attempts = scene.start(100);
    scene.fail(&attempts[95..], Congestion::Failure, Duration::ZERO);
    scene.fail(&attempts[..95], Congestion::Failure, TIMEOUT);
    assert!(scene.search().limit() <= 8);
}

#[test]
fn an_overload_restarts_the_search_although_its_trial_has_won() {
    let mut scene = Scene::new(Some(TIMEOUT));
    assert_eq!(scene.waves(1_000, &[10; 2]), 16);
    let attempts = scene.start(16);
    scene.controller.raise(64);

    scene.fail(&attempts, Congestion::Failure, TIMEOUT);
    assert!(scene.search().limit() <= 8);
}

#[test]
fn timeouts_from_before_a_trial_of_a_lower_limit_do_not_end_it() {
    let mut scene = Scene::with_limit(100);
    let earlier = scene.start(4);
    let mut waves = 0..100;
    while scene.waves(1_000, &[4_000]) == 100 {
        waves.next().expect("a trial begins");
    }

    let limit = scene.controller.limit();
    assert_eq!(scene.fail(&earlier, Congestion::Failure, TIMEOUT), limit);
}

#[test]
fn an_early_retry_does_not_make_the_last_timeouts_of_a_burst_look_like_a_queue() {
    let mut scene = Scene::with_limit(100);
    let attempts = scene.start(47);
    scene.accept(&attempts[40..41], 10);
    scene.fail(&attempts[..40], Congestion::BlamedFailure, TIMEOUT);

    scene.start_repeats(1);
    assert_eq!(scene.fail(&attempts[41..], Congestion::Failure, TIMEOUT), 100);
    assert!(scene.controller.awaits_retries());
}

#[test]
fn repeats_are_limited_only_if_they_time_out_after_late_responses() {
    for (latency, is_limited) in [(8_000, true), (10, false)] {
        let mut scene = Scene::with_limit(100);
        let attempts = scene.start(41);
        scene.accept(&attempts[40..], latency);
        scene.fail(&attempts[..40], Congestion::BlamedFailure, TIMEOUT);
        assert!(scene.controller.admits_repeat(99), "each message gets one retry");

        let repeats = scene.start_repeats(40);
        scene.fail(&repeats, Congestion::BlamedFailure, TIMEOUT);
        assert_eq!(scene.controller.admits_repeat(3), !is_limited);

        scene.waves(1, &[10; 32]);
        assert!(scene.controller.admits_repeat(99));
    }
}

#[test]
fn silence_admits_a_few_more_and_their_success_doubles_the_limit() {
    let mut scene = Scene::new(Some(TIMEOUT));
    let at = scene.now;
    let permits = |scene: &Scene, cases: [(usize, u64); 2]| {
        cases.map(|(in_flight, after)| scene.controller.permit(in_flight, at + Duration::from_secs(after)))
    };
    assert_eq!(permits(&scene, [(7, 0), (8, 0)]), [Some(Pick::Oldest), None]);
    assert_eq!(permits(&scene, [(8, 0), (8, 1)]), [None, Some(Pick::Newest)]);

    let start = Start { number: 9, at: at + Duration::from_secs(1) };
    scene.controller.on_start(start, 9, Role::Follows);
    assert_eq!(permits(&scene, [(9, 1), (9, 2)]), [None, Some(Pick::Newest)]);

    scene.accept(&[Attempt { start, ..Attempt::numbered(9) }], 0);
    assert_eq!(permits(&scene, [(15, 1), (16, 1)]), [Some(Pick::Oldest), Some(Pick::Newest)]);
    scene.controller.on_start(Start { number: 20, ..start }, 17, Role::Follows);
    assert_eq!(permits(&scene, [(17, 1), (17, 2)]), [None, Some(Pick::Newest)]);
}

#[test]
fn a_latency_that_follows_the_load_shows_a_queue() {
    let sample = |load, latency, timed_out| Sample {
        load,
        stuck: 0.0,
        latency,
        spread: 0.1,
        error: 0.02,
        timed_out,
        parallelism: 1.0,
    };
    // The latencies at loads of 16 and 32, the share of timeouts at 32, and the search's share of the load.
    for (name, low, high, timed_out, share, verdict) in [
        ("a queue", 1.0, 2.0, 0.0, 1.0, Verdict::Queue),
        ("free workers", 1.0, 1.0, 0.0, 1.0, Verdict::Room),
        ("contention", 1.0, 1.5, 0.0, 1.0, Verdict::Room),
        ("a long queue that has grown between the rounds", 6.0, 9.0, 0.0, 1.0, Verdict::Queue),
        ("a queue with another relay", 1.0, 1.5, 0.0, 0.5, Verdict::Queue),
        ("a broker's short queue", 0.04, 0.08, 0.0, 1.0, Verdict::Room),
        ("a run of slow messages", 0.1, 3.0, 0.0, 1.0, Verdict::Unclear),
        ("a lost request", 1.0, 1.0, 0.1, 1.0, Verdict::Room),
        ("a timeout after late responses", 7.0, 7.5, 0.1, 1.0, Verdict::Queue),
    ] {
        let receiver = Receiver { timeout: TIMEOUT, share };
        let low = sample(16.0, low, 0.0);
        let high = sample(32.0, high, timed_out);
        assert_eq!([receiver.compare(low, high), receiver.compare(high, low)], [verdict; 2], "{name}");
    }
}

#[test]
fn requests_that_hang_are_not_part_of_the_load() {
    let sample = |load, stuck, latency| Sample {
        load,
        stuck,
        latency,
        spread: 0.1,
        error: 0.02,
        timed_out: 0.0,
        parallelism: 1.0,
    };
    let receiver = Receiver { timeout: TIMEOUT, share: 1.0 };
    for (stuck, verdict) in [(0.0, Verdict::Queue), (100.0, Verdict::Room)] {
        assert_eq!(receiver.compare(sample(128.0, stuck, 0.3), sample(256.0, stuck, 0.7)), verdict);
    }
}
