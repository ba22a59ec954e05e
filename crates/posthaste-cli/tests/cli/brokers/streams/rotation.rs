//! Passwords and certificates that change while a relay runs.

use std::fs;

use posthaste_test_macros::{needs, tier};
use posthaste_testkit::broker::{LONG_TIMEOUT, ServerProcess, create_certificates};
use posthaste_testkit::reserve_port;

use crate::faults::rotation::Relay;
use crate::support::Fixture;

fn redis(port: &str, command: &str) -> String {
    let output = std::process::Command::new("redis-cli").args(["-p", port]).args(command.split(' ')).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[needs(own_redis)]
#[tier(extended)]
#[tokio::test]
async fn a_redis_acl_password_is_rotated() {
    let (fixture, port) = (Fixture::new(), reserve_port().to_string());
    let server =
        ServerProcess::new(&format!("redis-server --bind 127.0.0.1 --port {port}"), "Ready to accept");
    server.start().await;
    assert_eq!(redis(&port, "ACL SETUSER relay on >s3cret-1 ~* +@all"), "OK\n");
    fixture.file("password", "s3cret-1");
    let url = format!("redis://relay@127.0.0.1:{port}?stream=events&password_file=password");
    let mut relay = Relay::start(&fixture, &["--to", &url]);
    relay.deliver(10);
    assert_eq!(redis(&port, "ACL SETUSER relay resetpass >s3cret-2"), "OK\n");
    assert_eq!(redis(&port, "CLIENT KILL USER relay"), "1\n");
    relay.enqueue(50);
    crate::support::until("a refused login", || redis(&port, "ACL LOG").contains("auth"));
    fixture.file("password", "s3cret-2");
    relay.deliver(1);
    assert_eq!(redis(&port, "XLEN events"), "61\n");

    // The replaced connection is closed.
    assert_eq!(redis(&port, "ACL SETUSER relay >s3cret-3"), "OK\n");
    fixture.file("password", "s3cret-3");
    relay.wait_for_reload(2);
    relay.deliver(1);
    crate::support::until("one connection", || {
        redis(&port, "CLIENT LIST").matches("user=relay").count() == 1
    });
    relay.stop();
}

#[needs(own_nats)]
#[tier(extended)]
#[tokio::test(flavor = "multi_thread")]
async fn a_nats_token_client_certificate_and_ca_are_rotated() {
    let (fixture, address) = (Fixture::new(), format!("127.0.0.1:{}", reserve_port()));
    let server = ServerProcess::new("nats-server -js -sd . -c nats.conf", "Server is ready");
    let configure =
        |text: &str| fs::write(server.directory().join("nats.conf"), format!("listen: {address}\n{text}"));
    configure("").unwrap();
    server.start().await;
    let options = async_nats::ConnectOptions::new().connection_timeout(LONG_TIMEOUT);
    let mut jetstream = async_nats::jetstream::new(options.connect(&address).await.unwrap());
    jetstream.set_timeout(LONG_TIMEOUT);
    jetstream.create_stream("e").await.unwrap();
    drop(jetstream);
    let restart_with = async |token: &str| {
        create_certificates(server.directory());
        let tls = "tls { cert_file: server.crt, key_file: server.key, ca_file: ca.crt, verify: true, timeout: 100 }";
        configure(&format!("{tls}\nauthorization {{ token: {token:?}, timeout: 100 }}")).unwrap();
        server.start().await;
    };
    let install = |name| drop(fixture.file(name, fs::read(server.directory().join(name)).unwrap()));
    restart_with("s3cret-1").await;
    ["ca.crt", "client.crt", "client.key"].into_iter().for_each(install);
    fixture.file("token", "s3cret-1");
    let url = format!(
        "tls://{address}?subject=e&token_file=token&ca_file=ca.crt&cert_file=client.crt&key_file=client.key"
    );
    let mut relay = Relay::start(&fixture, &["--to", &url, "--publish-timeout=4s"]);
    relay.deliver(10);

    fixture.file("ca.crt", &fs::read(fixture.path("ca.crt")).unwrap()[..200]);
    relay.wait_for_log("the CA file", 1);
    relay.deliver(10);

    restart_with("s3cret-2").await;
    relay.enqueue(50);
    fixture.file("token", "s3cret-2");
    ["ca.crt", "client.crt"].into_iter().for_each(install);
    relay.wait_for_log("does not match the client certificate", 1);
    install("client.key");
    relay.deliver(1);
    relay.stop();
}

#[cfg(feature = "kafka")]
#[tier(extended)]
#[tier(kafka)]
#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_password_is_rotated() {
    let (fixture, broker) = (Fixture::new(), posthaste_test_deps::FakeBroker::start().await.unwrap());
    broker.require_sasl_plain("relay", "s3cret-1");
    fixture.file("password", "s3cret-1");
    let url = format!("kafka://relay@{}?topic=events", broker.bootstrap_servers());
    let mut relay = Relay::start(&fixture, &["--to", &url, "--set=password_file=password"]);
    relay.deliver(10);
    broker.require_sasl_plain("relay", "s3cret-2");
    fixture.file("password", "s3cret-2");
    relay.wait_for_reload(1);
    relay.deliver(50);
    relay.wait_for_log("previous contents", 0);
    assert_eq!(broker.all_records("events").unwrap().len(), 60);
    relay.stop();
}
