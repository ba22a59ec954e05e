//! A relay returns to the first address of a name, after that node has been silent.

use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

use posthaste_test_macros::needs;
use posthaste_test_support::{Cluster, Receiver};
use posthaste_testkit::broker::ServerProcess;
use posthaste_testkit::{Fault, FaultProxy, reserve_port};
use tokio::runtime::Runtime;

use super::{command_with_name, forward, server_of};
use crate::faults::database::twin_servers;
use crate::support::{Fixture, Running, block_on, postgres_sql, run_at, sql_at, until};

const ADDRESSES: [&str; 2] = ["127.0.0.1", "127.0.0.2"];

fn start_relay(mut command: Command) -> Running {
    command.args(["relay", "--publish-timeout=3s"]);
    Running::new(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
}

fn enqueue(database: &str) {
    run_at(database, &["enqueue", "--event-type=e", "--payload=1"]).succeeded();
}

fn until_published(database: &str, count: usize) {
    let published = || run_at(database, &["list", "--state=published", "--json"]).succeeded().lines().count();
    until(&format!("{count} published messages"), || published() == count);
}

/// Stalls the primary at `url`, which the relay gets in `variable`, until the relay has come to the replica repeatedly.
fn check_stalled_primary(fixture: &Fixture, database: &str, variable: &str, url: &str, replica_url: &str) {
    let primary = FaultProxy::start(server_of(url));
    let replica = FaultProxy::start(server_of(replica_url));
    let port = primary.address().port();
    let runtime = Runtime::new().unwrap();
    runtime.block_on(forward(ADDRESSES[1], port, replica.address().to_string(), Duration::ZERO));

    let _relay = start_relay(command_with_name(fixture, variable, url, &ADDRESSES, port));
    enqueue(database);
    until_published(database, 1);

    primary.set(Fault::Blackhole);
    enqueue(database);
    until("connections to the replica", || replica.accepted() >= 3);

    primary.heal();
    enqueue(database);
    until_published(database, 3);
}

fn check_postgres(create_replica: impl FnOnce(&Cluster) -> Cluster) {
    let primary = Cluster::start(&[]);
    let url = primary.url("postgres");
    run_at(&url, &["migrate"]).succeeded();
    let replica = create_replica(&primary);
    check_stalled_primary(&Fixture::bare(), &url, "POSTHASTE_DATABASE_URL", &url, &replica.url("postgres"));
}

#[needs(own_postgres)]
#[test]
fn a_postgres_standby_does_not_hide_its_primary() {
    check_postgres(|primary| primary.standby(&[]));
}

#[needs(own_postgres)]
#[test]
fn a_read_only_postgres_copy_does_not_hide_the_primary() {
    check_postgres(|primary| {
        let copy = primary.standby(&[]);
        copy.promote();
        postgres_sql(&copy.url("postgres"), "ALTER ROLE postgres SET default_transaction_read_only = on");
        copy
    });
}

#[needs(own_mariadb)]
#[test]
fn a_read_only_mariadb_server_does_not_hide_the_primary() {
    let fixtures = [Fixture::bare(), Fixture::bare()];
    let [(_primary, url), (_replica, replica_url)] =
        fixtures.each_ref().map(|fixture| twin_servers::start(fixture, "127.0.0.1", reserve_port()));
    for url in [&url, &replica_url] {
        sql_at(url, "CREATE USER app; GRANT ALL ON app.* TO app");
    }
    sql_at(&replica_url, "SET GLOBAL read_only = ON");

    let url = url.replace("root@", "app@");
    check_stalled_primary(&fixtures[0], &url, "POSTHASTE_DATABASE_URL", &url, &replica_url);
}

#[needs(own_mariadb)]
#[test]
fn a_user_that_is_exempt_from_read_only_is_not_sent_to_the_next_address() {
    let fixture = Fixture::bare();
    let (_server, url) = twin_servers::start(&fixture, "127.0.0.1", reserve_port());
    let [first, second] = [(); 2].map(|()| FaultProxy::start(server_of(&url)));
    let port = first.address().port();
    let runtime = Runtime::new().unwrap();
    runtime.block_on(forward(ADDRESSES[1], port, second.address().to_string(), Duration::ZERO));
    sql_at(&url, "SET GLOBAL read_only = ON");

    let mut relay =
        start_relay(command_with_name(&fixture, "POSTHASTE_DATABASE_URL", &url, &ADDRESSES, port));
    for _ in 0..2 {
        relay.wait_for_log("reconnecting in case the primary has changed");
    }
    assert_eq!(second.accepted(), 0);
}

#[needs(own_redis)]
#[test]
fn a_redis_replica_does_not_hide_its_primary() {
    let start = |port: u16, options: &str| {
        let server = ServerProcess::new(
            &format!("redis-server --bind 127.0.0.1 --port {port} {options}"),
            "Ready to accept",
        );
        block_on(server.start());
        (server, format!("redis://127.0.0.1:{port}?stream=events"))
    };
    let port = reserve_port();
    let (_primary, url) = start(port, "");
    let (_replica, replica_url) = start(reserve_port(), &format!("--replicaof 127.0.0.1 {port}"));

    let fixture = Fixture::new();
    check_stalled_primary(&fixture, &fixture.url(), "POSTHASTE_TO", &url, &replica_url);
}

#[test]
fn a_webhook_s_address_is_first_again_after_a_response() {
    let fixture = Fixture::new();
    let receiver = Receiver::new();
    let url = receiver.url("/events");
    let first = FaultProxy::start(server_of(&url));
    let port = first.address().port();

    // A request times out. Its retry finds the second address closed, and gets a response from the first.
    first.set(Fault::Mute);
    let _relay = start_relay(command_with_name(&fixture, "POSTHASTE_TO", &url, &ADDRESSES, port));
    enqueue(&fixture.url());
    until("a retry", || receiver.received() >= 2);
    first.heal();
    until_published(&fixture.url(), 1);

    let second = TcpListener::bind((ADDRESSES[1], port)).unwrap();
    second.set_nonblocking(true).unwrap();
    until("idle connections to be closed", || first.open() == 0);
    enqueue(&fixture.url());
    until_published(&fixture.url(), 2);
    second.accept().expect_err("the new connection has gone to the first address");
}
