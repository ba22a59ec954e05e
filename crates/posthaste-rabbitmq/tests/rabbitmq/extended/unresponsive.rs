//! Unresponsive brokers, which must not cause leaked connections or threads.

use std::time::Duration;

use lapin::types::FieldTable;
use posthaste_rabbitmq::RabbitPublisher;
use posthaste_test_macros::tier;
use posthaste_testkit::helpers::until;
use posthaste_testkit::{Fault, FaultProxy, record};
use tokio::net::TcpListener;
use tokio::time::Instant;

use crate::support::{
    self, Sandbox, options, outcome, publish, publish_all, unavailable, until_published, with_address,
};

/// The threads that lapin runs a connection on.
fn connection_threads() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| name.starts_with("lapin-io-loop")).count()
}

#[tier(slow)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unresponsive_broker_times_out_and_leaks_no_threads() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("amqp://{}", listener.local_addr().unwrap());
    let options = options(&url)
        .connect_timeout(Duration::from_millis(200))
        .publish_timeout(Duration::from_millis(600))
        .reconnect_max(Duration::from_millis(100));
    let publisher = RabbitPublisher::start(options).unwrap();
    let mut connections = Vec::new();
    while connections.len() < 6 {
        let started = Instant::now();
        for result in publish_all(&publisher, (0..20).map(|n| record(&n.to_string()))).await {
            assert_eq!(outcome(&result), unavailable("no answer from the broker"));
        }
        assert!(started.elapsed() < Duration::from_secs(5), "the publishes time out concurrently");
        let accept = tokio::time::timeout(Duration::from_secs(5), listener.accept()).await;
        // Keep the socket open, so that only the publisher can end the connection.
        connections.push(accept.unwrap().unwrap());
        assert!(connection_threads() <= 2, "{} threads", connection_threads());
    }
    publisher.close().await;
    until("no thread is left", async || connection_threads() == 0).await;
}

#[tier(slow)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_that_stops_responding_times_out_and_is_closed() {
    let sandbox = Sandbox::new().await;
    let queue = sandbox.queue("#", FieldTable::default()).await;
    let others = connection_threads();
    let proxy = FaultProxy::start(support::address(&sandbox.url));
    let options = options(&with_address(&sandbox.url, proxy.address()))
        .exchange(&sandbox.exchange)
        .connect_timeout(Duration::from_secs(1))
        .publish_timeout(Duration::from_secs(1));
    let publisher = RabbitPublisher::start(options).unwrap();
    for round in 0..3 {
        until_published(&publisher, record(&format!("before {round}"))).await;
        proxy.set(Fault::Blackhole);
        for result in publish_all(&publisher, (0..50).map(|n| record(&format!("lost {n}")))).await {
            assert_eq!(outcome(&result), unavailable("no answer from the broker"));
        }
        proxy.heal();
    }
    until_published(&publisher, record("after")).await;
    until("one connection remains", async || connection_threads() == others + 1).await;
    let mut arrived = sandbox.payloads(&queue).await;
    arrived.retain(|payload| !payload.starts_with("lost"));
    arrived.dedup();
    assert_eq!(arrived, ["before 0", "before 1", "before 2", "after"]);
    // Closing must also work on an unresponsive connection.
    proxy.set(Fault::Blackhole);
    tokio::time::timeout(Duration::from_secs(5), publisher.close()).await.unwrap();
    until("no connection remains", async || connection_threads() == others).await;
}

#[tier(slow)]
#[tokio::test]
async fn unresponsive_idle_connection_is_replaced() {
    let sandbox = Sandbox::new().await;
    sandbox.queue("#", FieldTable::default()).await;
    let proxy = FaultProxy::start(support::address(&sandbox.url));
    let options = options(&with_address(&sandbox.url, proxy.address()))
        .exchange(&sandbox.exchange)
        .heartbeat(Duration::from_secs(1))
        .connect_timeout(Duration::from_millis(500));
    let publisher = RabbitPublisher::start(options).unwrap();
    until_published(&publisher, record("r")).await;
    proxy.set(Fault::Blackhole);
    until("the heartbeat detects the fault", async || !format!("{publisher:?}").contains("\"up\"")).await;
    proxy.heal();
    let started = Instant::now();
    until_published(&publisher, record("r")).await;
    assert!(started.elapsed() < Duration::from_secs(8), "recovery did not wait for a publish timeout");
}

#[tokio::test]
async fn publish_waits_for_a_delayed_connection() {
    let sandbox = Sandbox::new().await;
    sandbox.queue("#", FieldTable::default()).await;
    let proxy = FaultProxy::start(support::address(&sandbox.url));
    proxy.set(Fault::Blackhole);
    let options = options(&with_address(&sandbox.url, proxy.address())).exchange(&sandbox.exchange);
    let publisher = RabbitPublisher::start(options).unwrap();
    let (result, ()) = tokio::join!(publish(&publisher, record("r")), async {
        proxy.until_open(|open| open > 0).await;
        proxy.heal();
    });
    assert_eq!(outcome(&result), Ok(()));
}
