//! `doctor` fails where a relay would not start.

use std::net::TcpListener;

use posthaste_test_macros::needs;
use posthaste_test_support::Receiver;

use crate::support::{Engine, Fixture, sql_at};

fn assert_both_fail(fixture: &Fixture, config: &str) {
    let config = fixture.file("relay.toml", config);
    let relay = fixture.run(&["relay", "--drain", "--config", &config]);
    assert_ne!(relay.code, 0, "{}", relay.stderr);
    let doctor = fixture.run(&["doctor", "--config", &config]);
    assert_eq!(doctor.code, 1, "{}{}{}", relay.stderr, doctor.stdout, doctor.stderr);
}

#[test]
fn a_configuration_that_a_relay_refuses_is_an_error() {
    let fixture = Fixture::new();
    let two = "[destinations.a]\nto = 'null'\n[destinations.b]\nto = 'null'";
    assert_both_fail(&fixture, &format!("{two}\n[[routes]]\nto = 'a'"));
    assert_both_fail(&fixture, "[relay]\nto = 'null'\nretry_base = '1m'\nretry_cap = '1s'");
}

#[needs(postgres)]
#[test]
fn a_missing_postgres_column_is_an_error() {
    let fixture = Fixture::on(Engine::Postgres);
    sql_at(&fixture.url(), "ALTER TABLE outbox DROP COLUMN content_type");
    assert_both_fail(&fixture, "[relay]\nto = 'null'");
}

#[test]
fn an_http_address_is_an_error_only_if_another_program_has_it() {
    let fixture = Fixture::new();
    let other = Receiver::new();
    let doctor = |address: &str| fixture.run(&["doctor", "--to", "null", "--http", address]);
    let taken = doctor(other.url("").trim_start_matches("http://"));
    assert!(taken.code == 1 && taken.stdout.contains("cannot listen"), "{}", taken.stdout);

    let mut relay = fixture.start(&["relay", "--to", "null", "--http", "127.0.0.1:0"]);
    let line = relay.wait_for_log("serving /livez");
    let address = line.rsplit("address=").next().unwrap().trim();
    assert!(TcpListener::bind(address).is_err());
    doctor(address).succeeded();
}
