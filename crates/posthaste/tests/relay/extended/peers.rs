//! Two relays of one table, of which one or both cannot deliver.

use posthaste::{RetryPolicy, State};
use tokio::time::Instant;

use crate::support::*;

#[tokio::test(start_paused = true)]
async fn a_relay_with_a_wrong_token_counts_no_attempts_beside_one_that_can_deliver() {
    for (lanes, count, max_attempts) in [(4, 1, 3), (1, 1, 1), (4, 5, 3)] {
        for (broken, good) in Receiver::layouts(|| Receiver::new(|_| Reply::Status(401)))
            .into_iter()
            .map(|it| (it, Receiver::new(|_| OK)))
        {
            let outboxes = Outboxes { stores: (0..count).map(|_| database(lanes)).collect() };
            let limited = |relay: posthaste::RelayBuilder| {
                relay.retry(RetryPolicy::default().max_attempts(max_attempts)).grace_period(secs(0))
            };
            let _first = outboxes.start(&broken, limited);
            pass(millis(100)).await;
            let _second = outboxes.start(&good, limited);
            pass(millis(100)).await;
            // The broken relay also gets lanes on trial after a minute.
            for n in 0..100 {
                outboxes.enqueue(n, &many(5, |key| keyed(n * 5 + key)));
                pass(secs(1)).await;
            }
            assert_eq!(outboxes.dead(), 0, "{lanes} lanes, {count} outboxes");
            within(secs(15), good.until_delivered(500)).await;
            assert!(broken.requests() > 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failures_count_on_time_if_no_relay_can_deliver() {
    for (lanes, keys, processes) in [(4, 1, 2), (4, 3, 2), (4, 40, 2), (1, 3, 2), (4, 3, 3)] {
        for is_limited in [false, true] {
            let (outboxes, receiver) =
                (Outboxes { stores: vec![database(lanes)] }, Receiver::new(|_| Reply::Status(500)));
            let grace_period = secs(if is_limited { 0 } else { 150 });
            let _relays: Vec<_> = (0..processes)
                .map(|_| outboxes.start(&receiver, |relay| relay.grace_period(grace_period)))
                .collect();
            pass(secs(10)).await;
            let began = Instant::now();
            outboxes.enqueue(0, &many(keys, keyed));
            while count(&outboxes.stores[0], State::Dead) < keys && began.elapsed() < secs(600) {
                assert!(is_limited || began.elapsed() >= secs(150) || outboxes.dead() == 0);
                pass(secs(1)).await;
            }
            let limit = secs(if is_limited { 40 } else { 200 });
            assert!(
                began.elapsed() <= limit,
                "{lanes} lanes, {keys} keys, {processes} relays: {:?}",
                began.elapsed()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_keeps_its_start_when_the_lane_moves() {
    for receiver in Receiver::layouts(|| Receiver::new(|_| Reply::Status(500))) {
        let outboxes = Outboxes { stores: vec![database(1)] };
        let relays: Vec<_> = (0..2).flat_map(|_| outboxes.start(&receiver, |relay| relay)).collect();
        outboxes.enqueue(0, &many(5, keyed));
        pass(secs(20)).await;
        for step in 1..=30 {
            pass(secs(10)).await;
            let outages =
                relays.iter().filter_map(|it| it.handle.snapshot().report.destinations.remove(0).outage);
            let longest = outages.map(|outage| outage.duration).max();
            assert!(longest >= Some(secs(10 * step)), "{longest:?} after {step} steps");
        }
    }
}
