//! A DNS name with several addresses, whose nodes are frozen or slow. `nss_wrapper` gives the binary its own hosts file.

mod recovery;

use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

use lapin::{Connection, ConnectionProperties};
use posthaste_test_macros::{matrix, needs};
use posthaste_test_support::Receiver;
use posthaste_test_support::shared::rabbitmq_url;
use posthaste_testkit::broker::ServerProcess;
use posthaste_testkit::{FaultProxy, reserve_port};
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;

use crate::brokers::streams::start_nats;
use crate::support::{Fixture, Running, exchange, numbered_lines, run, until};

/// A name under `localhost` does not leave the machine, even without the wrapper.
const NAME: &str = "cluster.localhost";
const FROZEN: [&str; 2] = ["127.0.0.2", "127.0.0.3"];

fn server_of(url: &str) -> &str {
    url.split(['/', '@', '?', '=']).find(|part| part.starts_with("127.0.0.1:")).unwrap()
}

/// A command in which `variable` has the URL, with the name in place of its server.
fn command_with_name(fixture: &Fixture, variable: &str, url: &str, ips: &[&str], port: u16) -> Command {
    let hosts: Vec<_> = ips.iter().map(|ip| format!("{ip} {NAME}\n")).collect();
    let mut command = fixture.command(&[]);
    command
        .env("LD_PRELOAD", "libnss_wrapper.so")
        .env("NSS_WRAPPER_HOSTS", fixture.file("hosts", hosts.concat()))
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_REGION", "us-east-1")
        .envs([("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "test")])
        .env("POSTHASTE_TO", "null")
        .env(variable, url.replace(server_of(url), &format!("{NAME}:{port}")));
    command
}

/// Runs a relay until it has published everything.
fn deliver(fixture: &Fixture, mut command: Command, publish_timeout: &str) {
    fixture.enqueue(&numbered_lines(6, 3));
    command.args(["relay", "--publish-timeout", publish_timeout]);
    let _relay = Running::new(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    until("all messages to be published", || fixture.list(&["--state=published"]).len() == 6);
}

/// Delivers through a name whose first two addresses are frozen.
fn check_delivery(fixture: &Fixture, variable: &str, url: &str) {
    let healthy = FaultProxy::start(server_of(url));
    let port = healthy.address().port();
    // As with a frozen process, the kernel completes the TCP handshake and nothing answers.
    let frozen = FROZEN.map(|ip| TcpListener::bind((ip, port)).unwrap());
    let ips = [FROZEN[0], FROZEN[1], "127.0.0.1"];
    deliver(fixture, command_with_name(fixture, variable, url, &ips, port), "3s");

    for listener in frozen {
        listener.set_nonblocking(true).unwrap();
        listener.accept().expect("the relay has tried the frozen address");
    }
}

fn check_destination(url: &str) {
    check_delivery(&Fixture::new(), "POSTHASTE_TO", url);
}

/// Delivers through four addresses, each of which needs more than its share of the publish timeout for a handshake.
async fn check_slow_destination(url: &str) {
    let ips = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"];
    let port = reserve_port();
    for ip in ips {
        forward(ip, port, server_of(url).to_owned(), Duration::from_millis(2600)).await;
    }

    let fixture = Fixture::new();
    let command = || command_with_name(&fixture, "POSTHASTE_TO", url, &ips, port);
    deliver(&fixture, command(), "10s");

    // Unlike a relay, doctor connects only once.
    let mut doctor = command();
    doctor.args(["doctor", "--publish-timeout=10s"]);
    run(doctor, b"").succeeded();
}

/// Listens on an address, and forwards each connection after a delay.
async fn forward(ip: &str, port: u16, server: String, delay: Duration) {
    let listener = tokio::net::TcpListener::bind((ip, port)).await.unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward_late(client, server.clone(), delay));
        }
    });
}

async fn forward_late(mut client: TcpStream, server: String, delay: Duration) -> std::io::Result<()> {
    tokio::time::sleep(delay).await;
    copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await.map(drop)
}

#[matrix(postgres, mysql)]
fn a_database_is_reached(fixture: &Fixture) {
    check_delivery(fixture, "POSTHASTE_DATABASE_URL", &fixture.url());
}

#[matrix(postgres)]
fn a_frozen_host_is_tried_once_in_a_search_for_the_primary(fixture: &Fixture) {
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = fixture.url().replacen('@', &format!("@{},", frozen.local_addr().unwrap()), 1);
    fixture.enqueue(&numbered_lines(6, 3));
    let mut command = fixture.command(&["relay", "--drain", "--to=stdout"]);
    command.env("POSTHASTE_DATABASE_URL", url).env("PGTARGETSESSIONATTRS", "primary");
    assert_eq!(run(command, b"").succeeded().lines().count(), 6);

    frozen.set_nonblocking(true).unwrap();
    assert_eq!(frozen.incoming().map_while(Result::ok).count(), 1);
}

#[test]
fn doctor_names_the_limit_for_a_slow_login() {
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("amqp://{}?exchange=events&connect_timeout=1", frozen.local_addr().unwrap());
    let result = Fixture::new().run(&["doctor", "--json", "--to", &url]);
    assert!(result.stdout.contains("and its connect_timeout"), "{result:?}");
}

#[test]
fn a_webhook_is_reached() {
    let receiver = Receiver::new();
    check_destination(&receiver.url("/events"));
}

#[needs(rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn rabbitmq_is_reached() {
    let connection = Connection::connect(&rabbitmq_url(), ConnectionProperties::default()).await.unwrap();
    let (_channel, exchange, _) = exchange(&connection).await;
    check_destination(&format!("{}?exchange={exchange}", rabbitmq_url()));
}

#[needs(rabbitmq)]
#[test]
fn the_log_names_the_node_of_a_lost_connection() {
    let url = rabbitmq_url();
    let node = FaultProxy::start(server_of(&url));
    let address = node.address().to_string();
    let to = format!("{}?exchange=amq.topic", url.replace(server_of(&url), &address));
    let fixture = Fixture::new();
    let mut relay = fixture.start(&["relay", "--to", &to]);
    relay.wait_for_log("connected to RabbitMQ");

    drop(node);
    let line = relay.wait_for_log("the connection to RabbitMQ was lost");
    assert!(line.contains(&address), "{line}");
}

#[needs(own_nats)]
#[tokio::test(flavor = "multi_thread")]
async fn nats_is_reached() {
    let (_server, _, url) = start_nats().await;
    check_destination(&url);
    check_slow_destination(&url).await;
}

#[needs(own_redis)]
#[tokio::test(flavor = "multi_thread")]
async fn redis_is_reached() {
    let port = reserve_port();
    let server =
        ServerProcess::new(&format!("redis-server --bind 127.0.0.1 --port {port}"), "Ready to accept");
    server.start().await;
    let url = format!("redis://127.0.0.1:{port}?stream=events");
    check_destination(&url);
    check_slow_destination(&url).await;
}

#[cfg(all(feature = "pubsub", feature = "sqs"))]
mod cloud {
    use posthaste_testkit::broker::Emulated;

    use super::*;

    #[needs(emulators)]
    #[tokio::test]
    async fn sqs_and_pubsub_are_reached() {
        let queue = Emulated::create("sqs", ".fifo").await;
        check_destination(&format!("sqs://{}?endpoint=http://{}", queue.name, queue.address));
        let topic = Emulated::create("pubsub", "").await;
        check_destination(&format!("pubsub://{}?endpoint=http://{}", topic.resource, topic.address));
    }
}
