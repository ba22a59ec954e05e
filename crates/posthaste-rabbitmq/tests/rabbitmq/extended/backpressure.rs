//! A relay whose messages the broker nacks or returns.

use std::sync::Arc;

use lapin::types::{AMQPValue, FieldTable};
use posthaste::{MemoryStore, Message, Relay, RelayHandle, RetryPolicy};
use posthaste_rabbitmq::RabbitPublisher;
use posthaste_testkit::helpers::until;
use tokio::time::Instant;

use crate::support::{Sandbox, long_string};

const KEYS: usize = 20;
const IN_FLIGHT: usize = 4;

fn enqueue(store: &MemoryStore, event_type: &str, count: usize) {
    let mut transaction = store.begin();
    for n in 0..count {
        transaction
            .enqueue(&Message::new(event_type).aggregate(event_type, n % KEYS).text(n.to_string()))
            .unwrap();
    }
    transaction.commit();
}

fn start(store: &MemoryStore, publisher: RabbitPublisher, retry: RetryPolicy) -> RelayHandle {
    let long = std::time::Duration::from_mins(5);
    let builder = Relay::recommended(Arc::new(store.clone())).lease(long).publish_timeout(long);
    let relay = builder.publisher(publisher).max_in_flight(IN_FLIGHT).retry(retry).build().unwrap();
    let handle = relay.handle();
    tokio::spawn(relay.run_until(std::future::pending()));
    handle
}

async fn until_retried(relay: &RelayHandle, count: u64) {
    until("messages are retried", async || relay.summary().retried >= count || relay.summary().dead > 0)
        .await;
    assert_eq!(relay.summary().dead, 0);
}

/// Consumes `count` messages, which must be in order and must have cost no attempt.
async fn consume(sandbox: &Sandbox, queue: &str, store: &MemoryStore, count: usize) {
    let mut arrived: Vec<usize> = Vec::new();
    until("all messages arrive", async || {
        arrived.extend(sandbox.payloads(queue).await.iter().map(|payload| payload.parse::<usize>().unwrap()));
        arrived.len() >= count
    })
    .await;
    arrived.sort_by_key(|n| n % KEYS);
    assert_eq!(arrived, (0..KEYS).flat_map(|key| (key..count).step_by(KEYS)).collect::<Vec<_>>());
    assert!(store.messages().iter().all(|message| message.info.attempts == 0));
}

#[tokio::test]
async fn a_full_queue_costs_no_attempts_and_does_not_flood_its_sibling() {
    let (sandbox, store) = (Sandbox::new().await, MemoryStore::new(4));
    let mut limit = FieldTable::default();
    limit.insert("x-max-length".into(), AMQPValue::LongInt(10));
    limit.insert("x-overflow".into(), long_string("reject-publish"));
    let full = sandbox.queue("full", limit).await;
    let sibling = sandbox.queue("full", FieldTable::default()).await;
    let other = sandbox.queue("other", FieldTable::default()).await;
    enqueue(&store, "full", 60);
    let started = Instant::now();
    let relay = start(&store, sandbox.publisher(), RetryPolicy::immediate().max_attempts(1));
    until_retried(&relay, IN_FLIGHT as u64 + 5).await;
    enqueue(&store, "other", 60);
    consume(&sandbox, &other, &store, 60).await;

    let copies = sandbox.take(&sibling).await.len();
    let max_probes = 7 + usize::try_from(started.elapsed().as_secs()).unwrap();
    assert!(copies <= 10 + 2 * IN_FLIGHT + max_probes, "{copies} copies");
    consume(&sandbox, &full, &store, 60).await;
}

#[tokio::test]
async fn a_late_binding_costs_no_attempts() {
    let (sandbox, store) = (Sandbox::new().await, MemoryStore::new(4));
    enqueue(&store, "late", 60);
    let relay = start(&store, sandbox.publisher(), RetryPolicy::immediate().max_attempts(1));
    until_retried(&relay, KEYS as u64 + 5).await;
    let queue = sandbox.queue("late", FieldTable::default()).await;
    consume(&sandbox, &queue, &store, 60).await;
}

mod slow {
    use std::os::unix::fs::PermissionsExt;

    use posthaste_testkit::record;

    use super::*;
    use crate::support::{options, until_published};
    use posthaste_test_support::Node;

    #[posthaste_test_macros::needs(own_rabbitmq)]
    #[tokio::test]
    async fn the_compose_definitions_route_every_message() {
        // The broker may run as a user who cannot read the repository.
        let copy = tempfile::Builder::new().suffix(".json").tempfile_in("/tmp").unwrap();
        let definitions = concat!(env!("CARGO_MANIFEST_DIR"), "/../../ops/docker/rabbitmq-definitions.json");
        std::fs::copy(definitions, copy.path()).unwrap();
        copy.as_file().set_permissions(std::fs::Permissions::from_mode(0o644)).unwrap();
        let node = Node::start(&format!("load_definitions = {}\n", copy.path().display())).await;
        let topology = posthaste_rabbitmq::Topology::new(posthaste_rabbitmq::ExchangeType::Topic);
        let publisher =
            RabbitPublisher::start(options(&node.url()).exchange("events").declare(topology)).unwrap();
        until_published(&publisher, record("sample")).await;
        assert_eq!(Sandbox::on(&node.url()).await.payloads("events").await, ["sample"]);
    }
}
