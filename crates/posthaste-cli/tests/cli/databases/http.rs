//! `relay --http` while its database is unavailable.

use posthaste_test_macros::needs;
use posthaste_testkit::{Fault, FaultProxy};

use crate::support::{Engine, Fixture, HttpRelay, numbered_lines};

/// The outbox's URL through a proxy that starts by refusing connections, and that proxy.
fn through_refusing_proxy(fixture: &Fixture) -> (String, FaultProxy) {
    let config: tokio_postgres::Config = fixture.schema().database_url().parse().unwrap();
    let tokio_postgres::config::Host::Tcp(host) = &config.get_hosts()[0] else { panic!("no TCP") };
    let server = format!("{host}:{}", config.get_ports().first().copied().unwrap_or(5432));
    let proxy = FaultProxy::start(server.clone());
    proxy.set(Fault::Refuse);
    (fixture.url().replace(&server, &proxy.address().to_string()), proxy)
}

#[needs(postgres)]
#[test]
fn an_unavailable_database_is_awaited_and_makes_the_relay_unready() {
    let fixture = Fixture::on(Engine::Postgres);
    let (url, proxy) = through_refusing_proxy(&fixture);
    let options = ["relay", "--http", "127.0.0.1:0", "--to", "null", "--lease", "2s", "--database-url", &url];
    let mut relay = HttpRelay::new(fixture.start(&options));
    relay.until_unready("waiting for the database");
    assert_eq!(relay.get("/livez").0, 200, "a restart would not help");
    relay.process.wait_for_log("the database cannot be reached; trying again");
    proxy.heal();
    relay.until_ready();
    fixture.enqueue(&numbered_lines(20, 3));
    relay.until_metric("posthaste_settled_total", 20.0);
    proxy.set(Fault::Refuse);
    relay.until_unready("");
    proxy.heal();
    relay.until_ready();
    relay.process.signal("TERM");
    assert_eq!(relay.process.end().0, Some(0));
}

#[needs(postgres)]
#[test]
fn fail_fast_drain_and_once_do_not_wait_for_the_database() {
    let fixture = Fixture::on(Engine::Postgres);
    let (url, _proxy) = through_refusing_proxy(&fixture);
    for option in ["--fail-fast", "--drain", "--once"] {
        fixture.run(&["relay", option, "--to", "null", "--database-url", &url]).failed_with(1, &["cannot"]);
    }
}

#[needs(postgres)]
#[test]
fn a_relay_that_waits_for_its_database_can_be_stopped() {
    let fixture = Fixture::on(Engine::Postgres);
    let (url, _proxy) = through_refusing_proxy(&fixture);
    let mut relay = fixture.start(&["relay", "--to", "null", "--database-url", &url]);
    relay.wait_for_log("trying again");
    relay.signal("TERM");
    let (code, _, stderr) = relay.end();
    assert_eq!(code, Some(0), "{stderr}");
}
