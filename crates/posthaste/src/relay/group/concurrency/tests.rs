use super::round::Sample;
use super::verdict::{Receiver, Verdict};
use super::*;
use crate::common::clock::test_instant;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A limit, and the time of its latest event.
struct Scene {
    limit: Limit,
    score: RetryScore,
    now: Instant,
}

impl Scene {
    fn new(timeout: Option<Duration>) -> Self {
        Self {
            limit: Limit::new(Bounds { max: 100, timeout }),
            score: RetryScore::default(),
            now: test_instant(),
        }
    }

    /// Starts this many requests at once.
    fn start(&mut self, count: usize, is_first_attempt: bool) -> Vec<Start> {
        let start = |_| {
            let start = Start { number: self.limit.latest + 1, at: self.now, relay: 0 };
            self.limit.started(start, is_first_attempt, Role::Searches { share: 1.0 });
            start
        };
        (0..count).map(start).collect()
    }

    /// Ends requests after this many milliseconds. Returns whether the last has shown overload.
    fn end(&mut self, starts: &[Start], ending: Ending, millis: u64) -> bool {
        starts.iter().fold(false, |_, start| {
            self.now = start.at + Duration::from_millis(millis);
            self.limit.ended(*start, ending, self.score, self.now)
        })
    }

    /// Runs waves of up to `demand` requests that take these milliseconds. Returns the limit after the last.
    fn waves(&mut self, demand: usize, latencies: &[u64]) -> usize {
        for millis in latencies {
            let starts = self.start(self.limit.size().min(demand), true);
            self.end(&starts, Ending::Accepted, *millis);
        }
        self.limit.size()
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
fn a_queue_is_found_although_a_group_leaves_a_quarter_of_the_slots_unused() {
    let mut scene = Scene::new(Some(TIMEOUT));
    scene.waves(1_000, &[10; 8]);
    assert_eq!(scene.waves(75, &[3_000; 8]), 100, "slow responses alone are no queue");

    let lowest = (0..60).map(|_| {
        let load = scene.limit.size().min(75);
        scene.waves(load, &[40 * load as u64])
    });
    assert!(lowest.min() < Some(10));
}

#[test]
fn latency_cuts_nothing_without_a_latency_limit() {
    assert_eq!(Scene::new(None).waves(1_000, &[10, 9_000, 4_500]), 100);
}

#[test]
fn only_a_run_of_refused_first_attempts_lowers_the_limit_to_what_the_receiver_holds() {
    let mut scene = Scene::new(None);
    let starts = scene.start(20, true);
    let scattered: Vec<_> = starts.iter().copied().step_by(2).collect();
    assert!(!scene.end(&scattered, Ending::Refused, 5));

    let retries = scene.start(10, false);
    assert!(!scene.end(&retries, Ending::Refused, 5));
    assert_eq!(scene.limit.size(), 100);

    assert!(
        scene.end(&[starts[19], starts[15], starts[17]], Ending::Refused, 5),
        "the order of the starts counts"
    );
    assert_eq!(scene.limit.size(), 7);
}

#[test]
fn bad_messages_lengthen_the_run_until_a_retry_succeeds() {
    let mut scene = Scene::new(None);
    (0..3).for_each(|_| scene.score.passed_over());
    let starts = scene.start(17, true);
    assert!(!scene.end(&starts[..15], Ending::Refused, 5));

    scene.score.accepted();
    assert!(scene.end(&starts[15..16], Ending::Refused, 5));
}

#[test]
fn overtaken_requests_free_their_slots_and_their_timeouts_lower_nothing() {
    let mut scene = Scene::new(Some(TIMEOUT));
    let hanging = scene.start(8, true);
    assert_eq!(scene.limit.permit(scene.now), Permit::Nothing);

    scene.now += PATIENCE;
    assert_eq!(scene.limit.permit(scene.now), Permit::Probe);
    let probe = scene.start(1, true);
    assert_eq!(scene.limit.permit(scene.now), Permit::Nothing);
    assert_eq!(scene.limit.permit(scene.now + PATIENCE), Permit::Probe, "no probe waits for another");

    scene.end(&probe, Ending::Accepted, 5);
    assert_eq!((scene.limit.in_flight(), scene.limit.free()), (8, 16));
    scene.end(&hanging, Ending::TimedOut, 10_000);
    assert_eq!((scene.limit.in_flight(), scene.limit.size()), (0, 16));
}

#[test]
fn the_timeouts_of_a_queue_take_their_slots_away_unless_they_are_retries() {
    for (is_first_attempt, expected) in [(true, 1), (false, 8)] {
        let mut scene = Scene::new(Some(TIMEOUT));
        let starts = scene.start(8, is_first_attempt);
        scene.end(&starts, Ending::TimedOut, 10_000);
        assert_eq!(scene.limit.size(), expected);
    }
}

#[test]
fn a_latency_that_follows_the_load_shows_a_queue() {
    let sample = |load, latency, timed_out| Sample {
        load,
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
