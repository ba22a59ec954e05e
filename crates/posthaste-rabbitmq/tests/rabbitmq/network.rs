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
use posthaste_testkit::helpers::until;
use posthaste_testkit::{Fault, FaultProxy, record};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{
    self, Sandbox, options, outcome, publish, publish_all, publish_until, unavailable, until_published,
    with_address,
};

/// How long a publish may take that is expected to give up.
const SHORT: Duration = Duration::from_millis(500);
/// How long a publish may take that is expected to get through, on a machine that is busy.
const LONG: Duration = Duration::from_secs(20);
/// What is over by then has ended by itself, and not because a connection was found to be dead.
const DEADLINE: Duration = Duration::from_secs(10);
/// While the broker is away, the publisher may spend this share of the time computing. Measured is about a hundredth.
const MAX_CPU_SHARE: f64 = 0.3;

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

fn is_full_run() -> bool {
    std::env::var_os("POSTHASTE_TEST_FAULTS").is_some()
}

/// A broker behind a proxy, and what has to arrive there.
struct Fixture {
    sandbox: Sandbox,
    queue: String,
    proxy: FaultProxy,
    published: BTreeSet<String>,
    arrived: BTreeSet<String>,
}

impl Fixture {
    async fn new() -> Self {
        let sandbox = Sandbox::new().await;
        // The publishers declare it.
        sandbox.delete().await;
        let queue = format!("{}_queue", sandbox.exchange);
        let proxy = FaultProxy::start(support::address(&sandbox.url));
        Self { sandbox, queue, proxy, published: BTreeSet::new(), arrived: BTreeSet::new() }
    }

    fn publisher(&self, limit: Duration) -> RabbitPublisher {
        let queue = QueueSpec::new(&self.queue).bind("#");
        let options = options(&with_address(&self.sandbox.url, self.proxy.address()))
            .exchange(&self.sandbox.exchange)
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
    async fn check(&mut self, operation: Operation, fault: Fault) {
        let what = format!("{operation:?} under {fault:?}");
        let publisher = self.publisher(SHORT);
        if operation != Operation::Connect {
            until_published(&publisher, self.records(&format!("{what}: before"), 1).remove(0)).await;
        }
        let count = if is_full_run() { 2_000 } else { 100 };
        let records = self.records(&what, if operation == Operation::PublishMany { count } else { 2 });
        let (results, elapsed) = self.publish_under_fault(operation, fault, &publisher, &records).await;
        assert!(elapsed < DEADLINE, "{what} took {elapsed:?}, with a limit of {SHORT:?}");
        results.iter().for_each(|result| assert_unavailable(result, &what));
        self.proxy.heal();
        for record in records {
            until_published(&publisher, record).await;
        }
        // The proxy holds a connection until the broker has ended it, too.
        self.proxy.until_open(|open| open == 1).await;
        publisher.close().await;
        self.proxy.until_open(|open| open == 0).await;
        eprintln!("{what}: {elapsed:?}");
    }

    /// Publishes under a fault that comes in the middle of an operation. Also returns how long that took.
    async fn publish_under_fault(
        &mut self,
        operation: Operation,
        fault: Fault,
        publisher: &RabbitPublisher,
        records: &[Record],
    ) -> (Vec<Result<(), PublishError>>, Duration) {
        let missing = unavailable("exchange missing");
        if operation == Operation::Declare {
            self.sandbox.delete().await;
            publish_until(publisher, record("lost"), |outcome| *outcome == missing).await;
        }
        // Of many, everything arrives, and nothing is confirmed.
        self.proxy.set(if operation == Operation::PublishMany { Fault::Mute } else { fault });
        let started = Instant::now();
        if operation == Operation::PublishMany {
            let publishing =
                async { (publish_all(publisher, records.iter().cloned()).await, started.elapsed()) };
            return tokio::join!(publishing, self.inject_after_first_arrival(fault)).0;
        }
        if operation == Operation::Declare {
            publish_until(publisher, record("lost"), |outcome| *outcome != missing).await;
        }
        // One meets the connection that was there, the next one a new one or none.
        let mut results = Vec::new();
        for record in records {
            results.push(publish(publisher, record.clone()).await);
        }
        (results, started.elapsed())
    }

    /// The fault comes once some of what is published has arrived.
    async fn inject_after_first_arrival(&mut self, fault: Fault) {
        let before = self.arrived.len();
        until("something arrives", async || {
            self.arrived.extend(self.sandbox.payloads(&self.queue).await);
            self.arrived.len() > before
        })
        .await;
        self.proxy.set(fault);
    }

    async fn assert_all_arrived(mut self) {
        self.arrived.extend(self.sandbox.payloads(&self.queue).await);
        let lost: Vec<_> = self.published.difference(&self.arrived).collect();
        assert!(lost.is_empty(), "published, and not there: {lost:?}");
        let queue = self.queue.as_str().into();
        self.sandbox.channel.queue_delete(queue, QueueDeleteOptions::default()).await.unwrap();
        self.sandbox.delete().await;
    }
}

#[track_caller]
fn assert_unavailable(result: &Result<(), PublishError>, what: &str) {
    let class = result.as_ref().map_err(PublishError::class);
    assert_eq!(class, Err(FailureClass::Unavailable), "{what}: {result:?}");
}

async fn check_outage(fault: Fault) {
    let mut fixture = Fixture::new().await;
    for operation in Operation::ALL {
        fixture.check(operation, fault).await;
    }
    fixture.assert_all_arrived().await;
}

macro_rules! outage_tests {
    ($($test:ident = $fault:expr,)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() {
            check_outage($fault).await;
        }
    )*};
}

outage_tests! {
    publish_times_out_when_traffic_is_dropped = Fault::Blackhole,
    publish_times_out_without_responses = Fault::Mute,
    publish_fails_when_connections_are_reset = Fault::Reset,
    publish_fails_when_connections_are_refused = Fault::Refuse,
    publish_fails_when_connections_are_half_closed = Fault::HalfClose,
    publish_times_out_under_extreme_latency = Fault::Delay(Duration::from_hours(1)),
    publish_times_out_under_extreme_throttling = Fault::Throttle(25),
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publish_succeeds_on_a_slow_network() {
    let mut fixture = Fixture::new().await;
    for fault in [Fault::Delay(Duration::from_millis(3)), Fault::Throttle(200_000)] {
        fixture.proxy.set(fault);
        let publisher = fixture.publisher(LONG);
        for result in publish_all(&publisher, fixture.records(&format!("{fault:?}"), 200)).await {
            assert_eq!(outcome(&result), Ok(()), "{fault:?}");
        }
        publisher.close().await;
    }
    fixture.assert_all_arrived().await;
}

/// The broker goes on confirming what gets through. That does not put the blame on what has not got there yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timeout_on_a_throttled_network_is_an_outage() {
    let mut fixture = Fixture::new().await;
    let publisher = fixture.publisher(Duration::from_secs(1));
    until_published(&publisher, fixture.records("before", 1).remove(0)).await;
    // Ten times what fits through.
    fixture.proxy.set(Fault::Throttle(100_000));
    let large = |n: usize| Record { payload: Some(Bytes::from(vec![b'x'; 5_000])), ..record(&n.to_string()) };
    let results = publish_all(&publisher, (0..200).map(large)).await;
    let unconfirmed: Vec<_> = results.iter().filter(|result| result.is_err()).collect();
    eprintln!("{} of {} were not confirmed in time", unconfirmed.len(), results.len());
    unconfirmed.iter().for_each(|result| assert_unavailable(result, "a narrow network"));
    fixture.proxy.heal();
    until_published(&publisher, fixture.records("after", 1).remove(0)).await;
    fixture.assert_all_arrived().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publisher_backs_off_during_an_outage() {
    let mut fixture = Fixture::new().await;
    let publisher = fixture.publisher(SHORT);
    let length = Duration::from_secs(if is_full_run() { 15 } else { 1 });
    for fault in [Fault::Blackhole, Fault::Mute, Fault::Reset, Fault::Refuse, Fault::HalfClose] {
        until_published(&publisher, fixture.records(&format!("before {fault:?}"), 1).remove(0)).await;
        fixture.proxy.set(fault);
        let (started, cpu_time, connections) = (Instant::now(), process_cpu_time(), fixture.proxy.accepted());
        while started.elapsed() < length {
            // As a relay does that looks whether it is back.
            assert_unavailable(
                &timeout(DEADLINE, publish(&publisher, record("lost"))).await.unwrap(),
                "away",
            );
            sleep(Duration::from_millis(50)).await;
        }
        let (elapsed, cpu_time) = (started.elapsed(), process_cpu_time().saturating_sub(cpu_time));
        let connections = fixture.proxy.accepted() - connections;
        fixture.proxy.heal();
        let share = cpu_time.as_secs_f64() / elapsed.as_secs_f64();
        eprintln!("{fault:?}: {:.1} % computing, {connections} connections in {elapsed:?}", share * 100.0);
        assert!(share < MAX_CPU_SHARE, "{fault:?}: {cpu_time:?} of {elapsed:?} computing");
        // The pauses between them are 150 ms at least, but for the first ones.
        let max_connections = elapsed.as_millis() / 150 + 3;
        assert!(
            u128::from(connections) <= max_connections,
            "{fault:?}: {connections} connections in {elapsed:?}"
        );
    }
    until_published(&publisher, fixture.records("after", 1).remove(0)).await;
    fixture.proxy.until_open(|open| open == 1).await;
    fixture.assert_all_arrived().await;
}

/// The processor time that this process has taken.
fn process_cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    // The name, in parentheses, may hold anything.
    let fields: Vec<_> = stat.rsplit(") ").next().unwrap().split(' ').collect();
    let ticks: u64 = fields[11..13].iter().map(|ticks| ticks.parse::<u64>().unwrap()).sum();
    Duration::from_millis(ticks * 10)
}
