//! A relay's store calls and latency at moderate message rates.

use std::time::Duration;

use posthaste::{FailureClass, RelayBuilder, RetryPolicy, State, Waker};
use posthaste_testkit::{ScriptedPublisher, Step};
use tokio::time::Instant;

use crate::support::*;

const PERIOD: u32 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wake {
    /// As with MySQL or a plain INSERT.
    Never,
    /// As with PostgreSQL.
    WhileIdle,
    /// As with a relay in the producer's process.
    Always,
}

/// Calls per second, summed over the relays.
#[derive(Debug)]
struct Load {
    calls: usize,
    reads: usize,
    settles: usize,
    p50: Duration,
}

/// Enqueues at random times with the given mean rate.
async fn load(rate: u32, wake: Wake, relays: usize, configure: fn(RelayBuilder) -> RelayBuilder) -> Load {
    let (publisher, table) = (ScriptedPublisher::default(), outbox(16));
    let wakers: Vec<_> = (0..relays).map(|_| Waker::default()).collect();
    let views: Vec<_> = wakers.iter().map(|waker| table.other_view().with_waker(waker)).collect();
    let _relays: Vec<_> = views.iter().map(|view| start(configure(relay(view, &publisher)))).collect();
    pass(secs(20)).await;

    let mut random = fastrand::Rng::with_seed(1);
    let mut produce = async |seconds: u32| {
        let (began, mut sent) = (Instant::now(), Vec::new());
        let mut times: Vec<_> =
            (0..rate * seconds).map(|_| random.u64(..u64::from(seconds) * 1_000)).collect();
        times.sort_unstable();
        for at in times {
            tokio::time::sleep_until(began + millis(at)).await;
            sent.push((enqueue_one(&table, keyed(random.u8(..))), Instant::now()));
            // Every second call sets the flag.
            let is_wanted = views.iter().any(|view| view.calls(Op::SetIdle) % 2 == 1);
            if wake == Wake::Always || wake == Wake::WhileIdle && is_wanted {
                wakers.iter().for_each(Waker::wake);
            }
        }
        tokio::time::sleep_until(began + secs(seconds.into())).await;
        sent
    };
    let count = || {
        let sum = |of: fn(&TestStore) -> usize| views.iter().map(of).sum::<usize>();
        [sum(TestStore::all_calls), sum(|view| view.calls(Op::Read)), sum(|view| view.calls(Op::Settle))]
    };
    produce(3).await;
    let before = count();
    let sent = produce(PERIOD).await;
    let after = count();
    let [calls, reads, settles] = [0, 1, 2].map(|n| (after[n] - before[n]).div_ceil(PERIOD as usize));
    pass(secs(1)).await;
    let mut latencies: Vec<_> =
        sent.iter().map(|(id, at)| publisher.log().calls_of(*id)[0].began - *at).collect();
    latencies.sort_unstable();
    Load { calls, reads, settles, p50: latencies[latencies.len() / 2] }
}

#[tokio::test(start_paused = true)]
async fn one_message_a_second_costs_few_calls() {
    for (wake, calls, p50) in [(Wake::Never, 18, 100), (Wake::WhileIdle, 8, 1), (Wake::Always, 8, 1)] {
        let load = load(1, wake, 1, |relay| relay).await;
        assert!(load.calls <= calls && load.p50 <= millis(p50), "{wake:?}: {load:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_do_not_grow_with_the_rate() {
    for rate in [10, 30, 100, 200] {
        for wake in [Wake::Never, Wake::WhileIdle] {
            let load = load(rate, wake, 1, |relay| relay).await;
            assert!(load.reads <= 55 && load.settles <= 10 && load.calls <= 65, "{rate}, {wake:?}: {load:?}");
            assert!(load.p50 <= millis(if rate < 30 { 30 } else { 17 }), "{rate}, {wake:?}: {load:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_in_process_wake_up_is_followed_at_once_at_any_rate() {
    let load = load(100, Wake::Always, 1, |relay| relay).await;
    assert!(load.p50.is_zero() && load.reads <= 110 && load.settles <= 10, "{load:?}");
}

#[tokio::test(start_paused = true)]
async fn several_relays_do_not_keep_notifications_on() {
    let load = load(100, Wake::WhileIdle, 3, |relay| relay).await;
    assert!(load.reads <= 3 * 42, "{load:?}");
}

#[tokio::test(start_paused = true)]
async fn the_poll_interval_trades_load_for_latency() {
    let fast = load(100, Wake::Never, 1, |relay| relay.poll_interval(millis(2))).await;
    let light = load(100, Wake::Never, 1, |relay| relay.poll_interval(millis(200))).await;
    assert!(fast.p50 <= millis(2) && light.calls <= 10, "{fast:?}, {light:?}");
    let capped = load(100, Wake::Never, 1, |relay| relay.idle_poll(millis(4))).await;
    assert!(capped.p50 <= millis(4), "{capped:?}");
}

#[tokio::test(start_paused = true)]
async fn an_explicit_linger_applies_to_every_outcome() {
    for (linger, is_prompt) in [(None, false), (Some(millis(0)), true), (Some(secs(5)), true)] {
        let (store, publisher) = (outbox(4), ScriptedPublisher::default());
        let _relay = start(linger.into_iter().fold(relay(&store, &publisher), RelayBuilder::settle_linger));
        pass(secs(5)).await;
        let id = enqueue_one(&store, keyed(1));
        pass(millis(3)).await;
        assert_eq!(state(&store, id) == State::Processed, is_prompt, "{linger:?}");
        pass(millis(100)).await;
        assert_eq!(state(&store, id), State::Processed);
    }
}

#[tokio::test(start_paused = true)]
async fn retries_hot_keys_and_backlogs_do_not_wait_for_the_poll_interval() {
    let slow = |store, publisher| relay(store, publisher).poll_interval(millis(500)).window_rows(64);
    let (store, publisher) = (outbox(4), ScriptedPublisher::default());
    let ids = enqueue_key(&store, "failing", 20);
    ids.iter().step_by(2).for_each(|id| publisher.on(*id, [Step::Fail(FailureClass::Failed)]));
    enqueue(&store, &many(20, |_| keyed("delayed").delay(millis(1))));
    enqueue_key(&store, "hot", 300);
    enqueue(&store, &many(300, keyed));
    pass(millis(1)).await;
    let _relay = start(slow(&store, &publisher).retry(RetryPolicy::fixed(millis(10))));
    within(millis(250), publisher.log().until_published(640)).await;
}

#[tokio::test(start_paused = true)]
async fn a_short_delay_does_not_wait_for_the_idle_poll() {
    let (store, publisher) = (outbox(4), ScriptedPublisher::default());
    let _relay = start(relay(&store, &publisher).idle_poll(secs(60)));
    for (count, delay) in (1..).zip([50, 200, 1_000]) {
        pass(secs(10)).await;
        enqueue_one(&store, keyed(1).delay(millis(delay)));
        within(millis(delay + 101), publisher.log().until_published(count)).await;
    }
}
