use super::round::Sample;
use super::*;
use crate::clock::test_instant;

const TIMEOUT: Duration = Duration::from_secs(10);

fn adaptive() -> Controller {
    Controller::new(Bounds::new(100, Some(TIMEOUT)), test_instant())
}

/// Starts this many attempts at once.
fn start(controller: &mut Controller, count: usize) -> Vec<Attempt> {
    let at = controller.silence.since();
    let attempt = |in_flight| {
        let start = Start { number: controller.marks.started + 1, at };
        controller.on_start(start, in_flight, true);
        Attempt { start, ..Attempt::numbered(start.number) }
    };
    (1..=count).map(attempt).collect()
}

fn start_repeats(controller: &mut Controller, count: usize) -> Vec<Attempt> {
    let mut attempts = start(controller, count);
    attempts.iter_mut().for_each(|attempt| attempt.group.is_repeat = true);
    attempts
}

/// Runs waves of up to `demand` attempts that take `latencies`. Returns the limit after each.
fn waves(controller: &mut Controller, demand: usize, latencies: &[u64]) -> Vec<usize> {
    let wave = |millis: &u64| {
        for attempt in start(controller, controller.limit.min(demand)) {
            controller.on_accept(&attempt, false, attempt.start.at + Duration::from_millis(*millis));
        }
        controller.limit
    };
    latencies.iter().map(wave).collect()
}

fn fail(controller: &mut Controller, attempts: &[Attempt], congestion: Congestion) -> usize {
    for attempt in attempts {
        controller.on_congestion(attempt, congestion, attempt.start.at + TIMEOUT);
    }
    controller.limit
}

#[test]
fn the_limit_doubles_while_it_is_used_and_responses_are_prompt() {
    assert_eq!(waves(&mut adaptive(), 1_000, &[10; 5]), [16, 32, 64, 100, 100]);
    assert_eq!(waves(&mut adaptive(), 20, &[10; 4]), [16, 32, 32, 32]);
    assert_eq!(waves(&mut adaptive(), 1_000, &[1, 30, 60, 90]), [16, 32, 64, 100], "a broker's short queue");
    assert_eq!(waves(&mut adaptive(), 1_000, &[8_000; 2]), [11, 15], "near the timeout");
}

#[test]
fn latency_cuts_nothing_without_a_latency_limit() {
    let mut controller = Controller::new(Bounds::new(100, None), test_instant());
    assert_eq!(waves(&mut controller, 1_000, &[10, 9_000, 4_500]), [100; 3]);
}

#[test]
fn one_overload_cuts_the_limit_once_and_growth_is_then_slow() {
    let mut controller = Controller { limit: 32, ..adaptive() };
    let attempts = start(&mut controller, 32);
    assert_eq!(fail(&mut controller, &attempts, Congestion::Refusal), 16);
    assert_eq!(waves(&mut controller, 1_000, &[10]), [17]);
}

#[test]
fn timeouts_cut_the_load_that_was_sent_unless_they_were_overtaken() {
    let mut controller = Controller { limit: 100, ..adaptive() };
    let attempts = start(&mut controller, 40);
    controller.on_accept(&attempts[10], false, attempts[10].start.at);
    assert_eq!(fail(&mut controller, &attempts[..10], Congestion::Timeout), 100);
    assert_eq!(fail(&mut controller, &attempts[11..12], Congestion::BlamedTimeout), 20);
    assert_eq!(fail(&mut controller, &attempts[12..], Congestion::Timeout), 2);
}

#[test]
fn an_early_failure_that_is_blamed_on_its_message_cuts_nothing() {
    let mut controller = Controller { limit: 100, ..adaptive() };
    for attempt in start(&mut controller, 40) {
        controller.on_congestion(&attempt, Congestion::BlamedTimeout, attempt.start.at + TIMEOUT / 10);
    }
    assert_eq!(controller.limit, 100);
}

#[test]
fn unexplained_early_failures_cut_the_limit_to_a_quarter_once() {
    let mut controller = Controller { limit: 40, ..adaptive() };
    for attempt in start(&mut controller, 40) {
        controller.on_congestion(&attempt, Congestion::Timeout, attempt.start.at + TIMEOUT / 10);
    }
    assert_eq!(controller.limit, 10);
}

#[test]
fn repeats_that_time_out_together_limit_only_the_repeats() {
    let mut controller = Controller { limit: 100, ..adaptive() };
    waves(&mut controller, 1, &[10]);
    let attempts = start_repeats(&mut controller, 40);
    controller.on_accept(&attempts[0], false, attempts[0].start.at + Duration::from_secs(8));
    assert_eq!(fail(&mut controller, &attempts[1..], Congestion::BlamedTimeout), 100);
    assert!(controller.admits_repeat(1) && !controller.admits_repeat(2));

    waves(&mut controller, 1, &[10]);
    assert!(controller.admits_repeat(99));
}

#[test]
fn repeats_that_time_out_while_first_attempts_succeed_limit_nothing() {
    for latencies in [&[10][..], &[8_000, 10, 10, 10], &[10, 8_000, 8_000]] {
        for congestion in [Congestion::Timeout, Congestion::BlamedTimeout] {
            let mut controller = Controller { limit: 100, ..adaptive() };
            waves(&mut controller, 1, latencies);
            let attempts = start_repeats(&mut controller, 40);
            assert_eq!(fail(&mut controller, &attempts, congestion), 100);
            assert!(controller.admits_repeat(99));
        }
    }
}

/// A controller whose 40 requests have timed out, after later ones were answered with these latencies.
fn overtaken(latencies: &[u64]) -> Controller {
    let mut controller = Controller { limit: 100, ..adaptive() };
    let attempts = start(&mut controller, 40 + latencies.len());
    let (timed_out, answered) = attempts.split_at(40);
    for (attempt, millis) in answered.iter().zip(latencies) {
        controller.on_accept(attempt, false, attempt.start.at + Duration::from_millis(*millis));
    }

    for attempt in timed_out {
        controller.on_failure(attempt, true, attempt.start.at + TIMEOUT);
        controller.on_congestion(attempt, Congestion::BlamedTimeout, attempt.start.at + TIMEOUT);
    }
    controller
}

#[test]
fn overtaken_requests_limit_the_repeats_only_after_several_late_responses() {
    assert!(!overtaken(&[10, 6_000, 8_000]).admits_repeat(2));
    assert!(overtaken(&[10, 10, 8_000]).admits_repeat(99));
    assert!(overtaken(&[6_000, 6_000, 8_000]).admits_repeat(99), "a receiver that is always slow");
}

#[test]
fn requests_that_many_fast_ones_have_overtaken_limit_nothing() {
    let after = |fast, late| overtaken(&[vec![10; fast], vec![8_000; late]].concat());
    assert!(after(8, 3).admits_repeat(99));
    assert!(!after(7, 3).admits_repeat(2));
    assert!(!after(8, 16).admits_repeat(2), "the queue of eight workers");
}

#[test]
fn one_fast_success_does_not_free_the_repeats_after_several_late_responses() {
    let mut controller = overtaken(&[10, 6_000, 8_000]);
    waves(&mut controller, 1, &[10]);
    assert!(!controller.admits_repeat(3));

    waves(&mut controller, 1, &[10]);
    assert!(controller.admits_repeat(99));
}

#[test]
fn a_fast_error_frees_the_repeats_for_its_own_retry() {
    let mut controller = overtaken(&[10, 6_000, 8_000]);
    let attempt = start(&mut controller, 1).remove(0);
    controller.on_failure(&attempt, false, attempt.start.at + Duration::from_millis(10));
    assert!(controller.admits_repeat(99));
}

#[test]
fn silence_admits_a_few_more_and_their_success_doubles_the_limit() {
    let mut controller = adaptive();
    let at = controller.silence.since();
    let permits = |controller: &Controller, cases: [(usize, u64); 2]| {
        cases.map(|(in_flight, after)| controller.permit(in_flight, at + Duration::from_secs(after)))
    };
    assert_eq!(permits(&controller, [(7, 0), (8, 0)]), [Some(Pick::Oldest), None]);
    assert_eq!(permits(&controller, [(8, 0), (8, 1)]), [None, Some(Pick::Newest)]);

    let start = Start { number: 9, at: at + Duration::from_secs(1) };
    controller.on_start(start, 9, true);
    assert_eq!(permits(&controller, [(9, 1), (9, 2)]), [None, Some(Pick::Newest)]);

    controller.on_accept(&Attempt { start, ..Attempt::numbered(9) }, false, start.at);
    assert_eq!(permits(&controller, [(15, 1), (16, 1)]), [Some(Pick::Oldest), Some(Pick::Newest)]);
    controller.on_start(Start { number: 20, ..start }, 17, true);
    assert_eq!(permits(&controller, [(17, 1), (17, 2)]), [None, Some(Pick::Newest)]);
}

#[test]
fn an_experiment_tells_a_queue_from_slow_messages() {
    use Advice::{Capacity, Use};

    // The load and latency of each round, and the advice after it.
    for (name, rounds) in [
        (
            "a queue",
            vec![
                (8, 300, None),
                (40, 600, Some(Use(20))),
                (20, 300, Some(Use(40))),
                (40, 600, Some(Use(10))),
                (10, 300, Some(Capacity(21))),
            ],
        ),
        (
            "a gain by chance",
            vec![
                (8, 300, None),
                (40, 600, Some(Use(20))),
                (20, 300, Some(Use(40))),
                (40, 300, Some(Use(50))),
            ],
        ),
        (
            "a lower throughput",
            vec![(8, 300, None), (40, 600, Some(Use(20))), (20, 450, Some(Use(50))), (50, 650, None)],
        ),
        (
            "slow messages",
            vec![(8, 300, None), (40, 600, Some(Use(20))), (20, 600, Some(Use(50))), (50, 600, None)],
        ),
        (
            "a run that ends",
            vec![(40, 300, None), (40, 600, Some(Use(20))), (20, 300, Some(Use(50))), (50, 600, None)],
        ),
        ("little traffic", vec![(2, 300, None), (2, 900, None), (8, 900, None), (40, 900, None)]),
    ] {
        let mut detector = QueueDetector::new(TIMEOUT);
        for (load, millis, advice) in rounds {
            let median = Duration::from_millis(millis);
            let sample = Sample { fastest: median, median, load };
            assert_eq!(detector.judge(sample, 50, test_instant()), advice, "{name}: {sample:?}");
        }
    }
}
