//! The network matrix of the publisher: each of its operations, while the network does something to its connection.
//!
//! What is expected: every publish ends within its time limit and says that the destination is unavailable, never that the
//! message has failed; the connection is made anew when the fault is over, and everything is published in the end; the broker
//! keeps no connection that nobody uses; and as long as the broker is away, the publisher does little.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use lapin::options::QueueDeleteOptions;
use posthaste::{FailureClass, PublishError, Record};
use posthaste_rabbitmq::{ExchangeType, QueueSpec, RabbitPublisher, Topology};
use posthaste_testkit::{Fault, FaultProxy, record};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{
    self, Place, at, eventually, options, outcome, publish, publish_all, unavailable, until, until_published,
};

/// How long a publish may take that is expected to give up.
const SHORT: Duration = Duration::from_millis(500);
/// How long a publish may take that is expected to get through, on a machine that is busy.
const LONG: Duration = Duration::from_secs(20);
/// What is over by then has ended by itself, and not because a connection was found to be dead.
const PATIENCE: Duration = Duration::from_secs(10);
/// While the broker is away, the publisher may spend this share of the time computing. Measured is about a hundredth.
const MOST_CPU: f64 = 0.3;

/// What the publisher does while something happens to its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    /// It connects, logs in and declares.
    Connect,
    /// It declares what is gone, on the connection that it has.
    Declare,
    Publish,
    /// It has sent many, and none of them is confirmed.
    PublishMany,
}

impl Operation {
    const ALL: [Self; 4] = [Self::Connect, Self::Declare, Self::Publish, Self::PublishMany];
}

fn is_whole() -> bool {
    std::env::var_os("POSTHASTE_TEST_FAULTS").is_some()
}

/// A broker behind a proxy, and what has to arrive there.
struct Scene {
    place: Place,
    queue: String,
    proxy: FaultProxy,
    published: BTreeSet<String>,
    arrived: BTreeSet<String>,
}

impl Scene {
    async fn new() -> Self {
        let place = Place::new().await;
        // The publishers declare it.
        place.delete().await;
        let queue = format!("{}_queue", place.exchange);
        let proxy = FaultProxy::start(support::address(&place.url));
        Self { place, queue, proxy, published: BTreeSet::new(), arrived: BTreeSet::new() }
    }

    fn publisher(&self, limit: Duration) -> RabbitPublisher {
        let queue = QueueSpec::new(&self.queue).bind("#");
        let options = options(&at(&self.place.url, self.proxy.address()))
            .exchange(&self.place.exchange)
            .declare(Topology::new(ExchangeType::Topic).queue(queue))
            .connect_timeout(limit * 2)
            .publish_timeout(limit);
        RabbitPublisher::start(options).unwrap()
    }

    /// Records that have to arrive.
    fn records(&mut self, label: &str, count: usize) -> Vec<Record> {
        let labels: Vec<_> = (0..count).map(|n| format!("{label} {n}")).collect();
        self.published.extend(labels.iter().cloned());
        labels.iter().map(|label| record(label)).collect()
    }

    /// What becomes of an operation under a fault, and after it.
    async fn cell(&mut self, operation: Operation, fault: Fault) {
        let what = format!("{operation:?} under {fault:?}");
        let publisher = self.publisher(SHORT);
        if operation != Operation::Connect {
            until_published(&publisher, self.records(&format!("{what}: before"), 1).remove(0)).await;
        }
        let count = if is_whole() { 2_000 } else { 100 };
        let records = self.records(&what, if operation == Operation::PublishMany { count } else { 2 });
        let (results, took) = self.break_down(operation, fault, &publisher, &records).await;
        assert!(took < PATIENCE, "{what} took {took:?}, with a limit of {SHORT:?}");
        results.iter().for_each(|result| assert_unavailable(result, &what));
        self.proxy.heal();
        for record in records {
            until_published(&publisher, record).await;
        }
        // The proxy holds a connection until the broker has ended it, too.
        self.proxy.until_open(|open| open == 1).await;
        publisher.close().await;
        self.proxy.until_open(|open| open == 0).await;
        eprintln!("{what}: {took:?}");
    }

    /// Publishes under a fault that comes in the middle of an operation. Also returns how long that took.
    async fn break_down(
        &mut self,
        operation: Operation,
        fault: Fault,
        publisher: &RabbitPublisher,
        records: &[Record],
    ) -> (Vec<Result<(), PublishError>>, Duration) {
        let missing = unavailable("exchange missing");
        if operation == Operation::Declare {
            self.place.delete().await;
            until(publisher, record("lost"), |outcome| *outcome == missing).await;
        }
        // Of many, everything arrives, and nothing is confirmed.
        self.proxy.set(if operation == Operation::PublishMany { Fault::Mute } else { fault });
        let began = Instant::now();
        if operation == Operation::PublishMany {
            let publishing =
                async { (publish_all(publisher, records.iter().cloned()).await, began.elapsed()) };
            return tokio::join!(publishing, self.breaks_in(fault)).0;
        }
        if operation == Operation::Declare {
            until(publisher, record("lost"), |outcome| *outcome != missing).await;
        }
        // One meets the connection that was there, the next one a new one or none.
        let mut results = Vec::new();
        for record in records {
            results.push(publish(publisher, record.clone()).await);
        }
        (results, began.elapsed())
    }

    /// The fault comes once some of what is published has arrived.
    async fn breaks_in(&mut self, fault: Fault) {
        let before = self.arrived.len();
        eventually("something arrives", async || {
            self.arrived.extend(self.place.payloads(&self.queue).await);
            self.arrived.len() > before
        })
        .await;
        self.proxy.set(fault);
    }

    async fn everything_has_arrived(mut self) {
        self.arrived.extend(self.place.payloads(&self.queue).await);
        let lost: Vec<_> = self.published.difference(&self.arrived).collect();
        assert!(lost.is_empty(), "published, and not there: {lost:?}");
        let queue = self.queue.as_str().into();
        self.place.channel.queue_delete(queue, QueueDeleteOptions::default()).await.unwrap();
        self.place.delete().await;
    }
}

#[track_caller]
fn assert_unavailable(result: &Result<(), PublishError>, what: &str) {
    let class = result.as_ref().map_err(PublishError::class);
    assert_eq!(class, Err(FailureClass::Unavailable), "{what}: {result:?}");
}

async fn ends_in_time(fault: Fault) {
    let mut scene = Scene::new().await;
    for operation in Operation::ALL {
        scene.cell(operation, fault).await;
    }
    scene.everything_has_arrived().await;
}

macro_rules! ends_in_time {
    ($($test:ident = $fault:expr,)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() {
            ends_in_time($fault).await;
        }
    )*};
}

ends_in_time! {
    what_a_blackhole_swallows_ends_in_time = Fault::Blackhole,
    what_is_never_answered_ends_in_time = Fault::Mute,
    what_is_reset_ends = Fault::Reset,
    what_is_refused_ends = Fault::Refuse,
    what_is_half_closed_ends = Fault::HalfClose,
    what_takes_hours_ends_in_time = Fault::Delay(Duration::from_hours(1)),
    what_trickles_ends_in_time = Fault::Throttle(25),
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_slow_only_takes_longer() {
    let mut scene = Scene::new().await;
    for fault in [Fault::Delay(Duration::from_millis(3)), Fault::Throttle(200_000)] {
        scene.proxy.set(fault);
        let publisher = scene.publisher(LONG);
        for result in publish_all(&publisher, scene.records(&format!("{fault:?}"), 200)).await {
            assert_eq!(outcome(&result), Ok(()), "{fault:?}");
        }
        publisher.close().await;
    }
    scene.everything_has_arrived().await;
}

/// The broker goes on confirming what gets through. That does not put the blame on what has not got there yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_does_not_fit_through_a_narrow_network_in_time_has_not_failed() {
    let mut scene = Scene::new().await;
    let publisher = scene.publisher(Duration::from_secs(1));
    until_published(&publisher, scene.records("before", 1).remove(0)).await;
    // Ten times what fits through.
    scene.proxy.set(Fault::Throttle(100_000));
    let large = |n: usize| Record { payload: Some(Bytes::from(vec![b'x'; 5_000])), ..record(&n.to_string()) };
    let results = publish_all(&publisher, (0..200).map(large)).await;
    let unconfirmed: Vec<_> = results.iter().filter(|result| result.is_err()).collect();
    eprintln!("{} of {} were not confirmed in time", unconfirmed.len(), results.len());
    unconfirmed.iter().for_each(|result| assert_unavailable(result, "a narrow network"));
    scene.proxy.heal();
    until_published(&publisher, scene.records("after", 1).remove(0)).await;
    scene.everything_has_arrived().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_away_is_left_alone() {
    let mut scene = Scene::new().await;
    let publisher = scene.publisher(SHORT);
    let length = Duration::from_secs(if is_whole() { 15 } else { 1 });
    for fault in [Fault::Blackhole, Fault::Mute, Fault::Reset, Fault::Refuse, Fault::HalfClose] {
        until_published(&publisher, scene.records(&format!("before {fault:?}"), 1).remove(0)).await;
        scene.proxy.set(fault);
        let (began, computed, connections) = (Instant::now(), cpu(), scene.proxy.accepted());
        while began.elapsed() < length {
            // As a relay does that looks whether it is back.
            assert_unavailable(
                &timeout(PATIENCE, publish(&publisher, record("lost"))).await.unwrap(),
                "away",
            );
            sleep(Duration::from_millis(50)).await;
        }
        let (took, computed) = (began.elapsed(), cpu().saturating_sub(computed));
        let connections = scene.proxy.accepted() - connections;
        scene.proxy.heal();
        let share = computed.as_secs_f64() / took.as_secs_f64();
        eprintln!("{fault:?}: {:.1} % computing, {connections} connections in {took:?}", share * 100.0);
        assert!(share < MOST_CPU, "{fault:?}: {computed:?} of {took:?} computing");
        // The pauses between them are 150 ms at least, but for the first ones.
        let most = took.as_millis() / 150 + 3;
        assert!(u128::from(connections) <= most, "{fault:?}: {connections} connections in {took:?}");
    }
    until_published(&publisher, scene.records("after", 1).remove(0)).await;
    scene.proxy.until_open(|open| open == 1).await;
    scene.everything_has_arrived().await;
}

/// The processor time that this process has taken.
fn cpu() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    // The name, in parentheses, may hold anything.
    let fields: Vec<_> = stat.rsplit(") ").next().unwrap().split(' ').collect();
    let ticks: u64 = fields[11..13].iter().map(|ticks| ticks.parse::<u64>().unwrap()).sum();
    Duration::from_millis(ticks * 10)
}
