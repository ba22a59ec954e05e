//! Delivery to a real RabbitMQ that is killed, restarted, put into a memory alarm, and loses its exchange and its
//! connections. A consumer checks that no message is lost or dead-lettered, no attempt is counted, and each key stays
//! in order. Further tests kill and add relays, and take nodes out of a cluster.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::process::{Child, Command, Stdio};

use lapin::options::{
    BasicGetOptions, ExchangeDeclareOptions, ExchangeDeleteOptions, QueueBindOptions, QueueDeclareOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};
use posthaste_test_macros::needs;
use posthaste_test_support::Node;
use serde_json::json;

use crate::support::{Engine, Fixture, Http, until_some};

const EXCHANGE: &str = "events";
const QUEUE: &str = "consumer";
const KEYS: usize = 30;
/// A relay's limits on concurrent publishes and on buffered messages.
const IN_FLIGHT: usize = 16;
const WINDOW: usize = 64;

/// A relay that logs to a file, so that a full pipe cannot block it.
struct Daemon {
    child: Child,
    http: Http,
}

impl Daemon {
    fn start(fixture: &Fixture, node: &Node, name: &str) -> Self {
        Self::start_at(fixture, &node.url(), name)
    }

    fn start_at(fixture: &Fixture, url: &str, name: &str) -> Self {
        let log = fixture.path(name);
        let mut command = fixture.command(&["relay", "--http", "127.0.0.1:0", "--name", name]);
        for (option, value) in [
            ("--max-attempts", "5"),
            ("--grace-period", "0s"),
            ("--max-in-flight", &*IN_FLIGHT.to_string()),
            ("--window-rows", &*WINDOW.to_string()),
            ("--publish-timeout", "2s"),
            ("--idle-poll", "20ms"),
            ("--count-every", "50ms"),
        ] {
            command.args([option, value]);
        }
        let to = format!("{url}/?exchange={EXCHANGE}");
        command.env("POSTHASTE_TO", to).env("NO_COLOR", "1").stdin(Stdio::null()).stdout(Stdio::null());
        let child = command.stderr(File::create(&log).unwrap()).spawn().unwrap();
        let read = || Http::in_log(&std::fs::read_to_string(&log).unwrap());
        let http = until_some("an address in the log", read);
        Self { child, http }
    }

    fn stop(mut self) {
        let process = self.child.id().to_string();
        assert!(Command::new("kill").args(["-s", "TERM", &process]).status().unwrap().success());
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Enqueues numbered messages and counts them.
struct Producer<'a> {
    fixture: &'a Fixture,
    enqueued: usize,
}

impl Producer<'_> {
    fn enqueue(&mut self, count: usize) {
        let lines = (self.enqueued..self.enqueued + count).map(|index| {
            let (key, number) = ((index % KEYS).to_string(), (index / KEYS).to_string());
            json!({ "event_type": "e", "aggregate_type": "t", "aggregate_id": key, "payload": number })
                .to_string()
                + "\n"
        });
        self.fixture.enqueue(&lines.collect::<String>());
        self.enqueued += count;
    }

    /// Waits until everything is published.
    fn until_done(&self, daemon: &Daemon) {
        for state in ["ready", "waiting"] {
            daemon.http.until_metric(&format!("posthaste_messages{{state=\"{state}\"}}"), 0.0);
        }
        let all = self.enqueued as f64;
        daemon.http.until_metric_matches("of all messages", "posthaste_settled_total", |value| value >= all);
        daemon.http.until_ready();
    }
}

async fn connect(node: &Node) -> Channel {
    let connection = Connection::connect(&node.url(), ConnectionProperties::default()).await.unwrap();
    connection.create_channel().await.unwrap()
}

/// Declares a durable exchange, and a durable queue that receives all of its messages.
async fn declare(channel: &Channel) {
    declare_with(channel, FieldTable::default()).await;
}

async fn declare_with(channel: &Channel, queue_arguments: FieldTable) {
    let durable = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
    let none = FieldTable::default;
    channel.exchange_declare(EXCHANGE.into(), ExchangeKind::Topic, durable, none()).await.unwrap();
    let durable = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
    channel.queue_declare(QUEUE.into(), durable, queue_arguments).await.unwrap();
    let bind = QueueBindOptions::default();
    channel.queue_bind(QUEUE.into(), EXCHANGE.into(), "#".into(), bind, none()).await.unwrap();
}

/// Checks deliveries: every message at least once, and in order per key after removing duplicates.
#[derive(Default)]
struct Consumer {
    seen: BTreeSet<String>,
    /// The next expected number of each key.
    next: BTreeMap<String, usize>,
    /// The highest attempt number seen.
    attempts: i64,
}

impl Consumer {
    /// Empties the queue, and returns the number of duplicates.
    async fn take(&mut self, node: &Node) -> usize {
        let (channel, mut duplicates) = (connect(node).await, 0);
        let options = BasicGetOptions { no_ack: true };
        while let Some(message) = channel.basic_get(QUEUE.into(), options).await.unwrap() {
            let properties = &message.delivery.properties;
            let headers = properties.headers().as_ref().unwrap().inner();
            let attempt = headers["x-outbox-attempt"].as_long_long_int().unwrap();
            self.attempts = self.attempts.max(attempt);
            if !self.seen.insert(properties.message_id().as_ref().unwrap().to_string()) {
                duplicates += 1;
                continue;
            }
            let key = format!("{:?}", headers["x-outbox-aggregate-key"]);
            let number: usize = std::str::from_utf8(&message.delivery.data).unwrap().parse().unwrap();
            let expected = self.next.entry(key.clone()).or_default();
            assert_eq!(number, *expected, "out of order: {key}");
            *expected += 1;
        }
        duplicates
    }
}

#[needs(own_rabbitmq)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_when_the_broker_fails() {
    let mut node = Node::start("").await;
    declare(&connect(&node).await).await;
    let fixture = Fixture::new();
    let daemon = Daemon::start(&fixture, &node, "relay");
    let (mut producer, mut consumer) = (Producer { fixture: &fixture, enqueued: 0 }, Consumer::default());
    producer.enqueue(500);
    producer.until_done(&daemon);

    // A crash, with an outage long enough to exhaust five attempts if they were counted. Nothing is consumed before it,
    // because the broker could forget that.
    producer.enqueue(500);
    node.kill();
    producer.enqueue(500);
    daemon.http.until_unready("destination default");
    let pauses = "posthaste_destination_pauses_total{destination=\"default\"}";
    daemon.http.until_metric_matches("of at least 8", pauses, |value| value >= 8.0);
    node.run().await;
    producer.until_done(&daemon);
    let duplicates = consumer.take(&node).await;
    assert!(duplicates <= IN_FLIGHT, "{duplicates} duplicates after a crash");

    // A graceful restart.
    producer.enqueue(500);
    node.stop().await;
    node.run().await;
    producer.until_done(&daemon);
    let duplicates = consumer.take(&node).await;
    assert!(duplicates <= IN_FLIGHT, "{duplicates} duplicates after a restart");

    // A memory alarm.
    node.ctl(&["set_vm_memory_high_watermark", "0"]).await;
    producer.enqueue(500);
    daemon.http.until_unready("blocked by the broker");
    node.ctl(&["set_vm_memory_high_watermark", "0.4"]).await;
    producer.until_done(&daemon);
    let duplicates = consumer.take(&node).await;
    assert!(duplicates <= IN_FLIGHT, "{duplicates} duplicates after an alarm");

    // All connections are closed, repeatedly.
    for _ in 0..3 {
        producer.enqueue(500);
        node.ctl(&["close_all_connections", "by the test"]).await;
    }
    producer.until_done(&daemon);
    let duplicates = consumer.take(&node).await;
    assert!(duplicates <= 3 * IN_FLIGHT, "{duplicates} duplicates after three lost connections");

    // The exchange is deleted and declared again.
    let channel = connect(&node).await;
    channel.exchange_delete(EXCHANGE.into(), ExchangeDeleteOptions::default()).await.unwrap();
    producer.enqueue(500);
    daemon.http.until_unready("exchange missing");
    declare(&channel).await;
    producer.until_done(&daemon);
    let duplicates = consumer.take(&node).await;
    assert!(duplicates <= IN_FLIGHT, "{duplicates} duplicates after the exchange was missing");

    // No failure was attributed to a message, and the lease was never lost.
    assert_eq!((consumer.seen.len(), consumer.attempts), (producer.enqueued, 1));
    daemon.http.until_metric("posthaste_messages{state=\"dead\"}", 0.0);
    for name in
        ["failed_total{destination=\"default\",event_type=\"e\"}", "lease_losses_total", "lanes_lost_total"]
    {
        daemon.http.until_metric(&format!("posthaste_{name}"), 0.0);
    }
    daemon.stop();
}

/// The relays of one table, oldest first.
struct Relays<'a> {
    fixture: &'a Fixture,
    running: VecDeque<Daemon>,
    started: usize,
}

impl Relays<'_> {
    fn add(&mut self, node: &Node) {
        self.started += 1;
        self.running.push_back(Daemon::start(self.fixture, node, &format!("relay {}", self.started)));
    }

    /// Kills the oldest relay with SIGKILL, enqueues messages, and starts another relay.
    fn replace_oldest(&mut self, node: &Node, producer: &mut Producer<'_>) {
        drop(self.running.pop_front());
        producer.enqueue(300);
        self.add(node);
    }

    /// Waits until any relay reports `reason`. Which one does depends on the assignment of keys.
    fn until_unready(&self, reason: &str) {
        until_some(reason, || {
            let has_reason =
                |relay: &Daemon| relay.http.readiness().1["reasons"].to_string().contains(reason);
            self.running.iter().any(has_reason).then_some(())
        });
    }
}

#[needs(postgres, own_rabbitmq)]
#[test]
fn nothing_is_lost_when_relays_are_replaced_during_broker_faults() {
    let fixture = Fixture::on(Engine::Postgres);
    tokio::runtime::Runtime::new().unwrap().block_on(replace_relays_during_broker_faults(&fixture));
}

async fn replace_relays_during_broker_faults(fixture: &Fixture) {
    let mut node = Node::start("").await;
    declare(&connect(&node).await).await;
    let (mut producer, mut consumer) = (Producer { fixture, enqueued: 0 }, Consumer::default());
    let mut relays = Relays { fixture, running: VecDeque::new(), started: 0 };
    (0..3).for_each(|_| relays.add(&node));
    producer.enqueue(300);

    node.stop().await;
    relays.replace_oldest(&node, &mut producer);
    node.run().await;

    node.ctl(&["set_vm_memory_high_watermark", "0"]).await;
    producer.enqueue(300);
    relays.until_unready("blocked by the broker");
    relays.replace_oldest(&node, &mut producer);
    node.ctl(&["set_vm_memory_high_watermark", "0.4"]).await;

    producer.enqueue(300);
    node.ctl(&["close_all_connections", "by the test"]).await;
    relays.replace_oldest(&node, &mut producer);
    relays.add(&node);

    let channel = connect(&node).await;
    channel.exchange_delete(EXCHANGE.into(), ExchangeDeleteOptions::default()).await.unwrap();
    producer.enqueue(300);
    relays.until_unready("exchange missing");
    relays.replace_oldest(&node, &mut producer);
    declare(&channel).await;

    fixture.wait_for_status("done", |status| status["ready"] == 0 && status["waiting"] == 0);
    assert_eq!(fixture.status()["dead"], 0);
    let duplicates = consumer.take(&node).await;
    assert_eq!(consumer.seen.len(), producer.enqueued, "messages were lost");
    // Each fault may duplicate what every relay had in flight, and each kill what that relay had buffered.
    let (faults, max_relays, kills) = (4, 4, 4);
    let max_duplicates = IN_FLIGHT * faults * max_relays + WINDOW * kills;
    assert!(duplicates <= max_duplicates, "{duplicates} duplicates");
    relays.running.into_iter().for_each(Daemon::stop);
}

#[needs(own_rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn delivery_continues_while_a_node_of_a_cluster_is_frozen_or_dead() {
    let first = Node::start("").await;
    let mut second = first.start_peer().await;
    let third = first.start_peer().await;
    let mut quorum = FieldTable::default();
    quorum.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    declare_with(&connect(&third).await, quorum).await;

    let fixture = Fixture::new();
    let daemon = Daemon::start_at(&fixture, &[&first, &second, &third].map(Node::url).join(","), "relay");
    let mut producer = Producer { fixture: &fixture, enqueued: 0 };
    let mut deliver = || {
        producer.enqueue(150);
        producer.until_done(&daemon);
    };

    deliver();
    first.signal("STOP");
    deliver();
    first.signal("CONT");
    deliver();
    second.kill();
    deliver();

    let mut consumer = Consumer::default();
    consumer.take(&third).await;
    assert_eq!((consumer.seen.len(), consumer.attempts), (600, 1));
    daemon.stop();
}
