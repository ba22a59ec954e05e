//! `posthaste config route`. No command here has a database URL.

use serde_json::{Value, json};

use crate::support::{Fixture, RunResult, run};

const PAID: &str = "--event-type=order.paid --aggregate=order/7 --header=region=eu";

fn route_in(fixture: &Fixture, config: &str, arguments: &str) -> RunResult {
    fixture.file("routes.toml", config);
    let mut command = fixture.command(&["config", "route", "--config=routes.toml"]);
    command.args(arguments.split_whitespace()).env_remove("POSTHASTE_DATABASE_URL");

    let result = run(command, b"");
    assert!(!format!("{result:?}").contains("s3cret"), "{result:?}");
    assert!(!fixture.path("ran").exists(), "a credential command ran");
    result
}

fn route(config: &str, arguments: &str) -> RunResult {
    route_in(&Fixture::bare(), config, arguments)
}

fn answer(config: &str, arguments: &str, code: i32) -> Value {
    let result = route(config, &format!("{arguments} --json"));
    assert_eq!(result.code, code, "{config}: {result:?}");
    serde_json::from_str(&result.stdout).unwrap()
}

/// The settings of a destination of each kind, and the address of [`PAID`] there.
fn every_kind() -> Vec<(&'static str, Value)> {
    vec![
        ("to = 'stdout'", json!({})),
        ("to = 'null'", json!({})),
        (
            "to = 'https://s3cret:s3cret@127.0.0.1:1/s3cret0123456789/{event_type}?k=s3cret&r={header.region}&s3cret'
             secret_file = 'absent/{outbox}'\nca_file = 'absent'\nheaders_file = 'absent'\nliteral_headers = ['x']",
            json!({ "url": "https://127.0.0.1:1/***/order.paid?k=***&r=eu&***" }),
        ),
        (
            "to = 'http://127.0.0.1:1'\noauth_token_url = 'http://127.0.0.1:1'\nheaders.x-key = 's3cret'",
            json!({ "url": "http://127.0.0.1:1" }),
        ),
        (
            "to = 'amqps://u:s3cret@127.0.0.1:1/shop?exchange=x&certfile=absent'\nrouting_key = '{outbox}.{event_type}'",
            json!({ "server": "127.0.0.1:1", "vhost": "shop", "exchange": "x", "routing_key": "outbox.order.paid" }),
        ),
        (
            "to = 'tls://s3cret@127.0.0.1:1?subject=s.{header.region}&creds=absent'\nca_file = 'absent'",
            json!({ "server": "127.0.0.1:1", "subject": "s.eu" }),
        ),
        (
            "to = 'rediss://u:s3cret@127.0.0.1:1/2?client_cert=absent'\nstream = '{aggregate_id}'\npassword_file = 'absent'",
            json!({ "server": "127.0.0.1:1", "db": "2", "stream": "7" }),
        ),
        #[cfg(feature = "kafka")]
        (
            "to = 'kafkas://127.0.0.1:1?preset=debezium'\ntoken_command = 'touch ran'\nca_file = 'absent'",
            json!({ "server": "127.0.0.1:1", "topic": "outbox.event.order", "key": "7" }),
        ),
        #[cfg(feature = "sqs")]
        (
            "to = 'sqs://q.fifo?region=eu-west-1&endpoint=127.0.0.1:1'\naccess_key_id = 'a'\nsecret_access_key_file = 'absent'",
            json!({ "queue": "q.fifo", "region": "eu-west-1", "message_group": "order/7" }),
        ),
        #[cfg(feature = "sns")]
        (
            "to = 'sns://arn:aws:sns:eu-west-1:123456789012:t?endpoint=127.0.0.1:1'\naccess_key_id = 'a'",
            json!({ "topic": "arn:aws:sns:eu-west-1:123456789012:t", "region": "eu-west-1" }),
        ),
        #[cfg(feature = "pubsub")]
        (
            "to = 'pubsub://p/orders?endpoint=https://127.0.0.1:1'\nca_file = 'absent'",
            json!({ "topic": "projects/p/topics/orders" }),
        ),
    ]
}

#[test]
fn every_kind_has_an_address_without_its_secrets() {
    let database =
        "[database]\nurl_file = 'absent'\nlisten_url_file = 'absent'\npassword_command = 'touch ran'";
    for (settings, expected) in every_kind() {
        let config = format!("{database}\n[destinations.only]\n{settings}");
        assert_eq!(answer(&config, PAID, 0)["destinations"][0]["address"], expected);
    }
}

#[test]
fn a_rejection_has_the_reason_that_the_relay_stores() {
    for (settings, header) in [
        ("to = 'http://127.0.0.1:1/{header.tenant}'", "a=b"),
        ("to = 'http://127.0.0.1:1/{header.tenant}'", "tenant=.."),
        ("to = 'http://127.0.0.1:1'\nheaders.x = '{header.tenant}'\nbatch_size = 2", "a=b"),
        ("to = 'http://127.0.0.1:1'\nheaders_file = 'outbox.headers'", "a=b"),
        ("to = 'http://127.0.0.1:1'\nheaders_file = '{outbox}.headers'", "a=b"),
        ("to = 'amqp://127.0.0.1:1?header_properties=priority'", "priority=high"),
        ("to = 'nats://127.0.0.1:1?subject={header.tenant}'", "tenant=*"),
        ("to = 'redis://127.0.0.1:1?stream=s'", "payload=x"),
        ("to = 'stdout'\nmessage_id = '{header.tenant}{id}'", "a=b"),
    ] {
        let fixture = Fixture::new();
        fixture.file("outbox.headers", "x-key: s3cret {header.tenant}");
        let message = ["--event-type=e", "--header", header];
        let preview = route_in(&fixture, &format!("[destinations.d]\n{settings}"), &message.join(" "));

        let id = fixture.enqueue_one(&message);
        fixture.ok(&["relay", "--drain", "--config=routes.toml"]);
        let stored = fixture.show(&id);
        assert_eq!(preview.code, 1, "{preview:?}");
        assert!(preview.stdout.contains(stored["last_error"].as_str().unwrap()), "{preview:?} {stored}");
    }
}

#[test]
fn the_first_matching_route_of_the_outbox_is_taken() {
    let config = "database.outboxes = ['t_*.outbox']
        outboxes.vip.table = 't_1.outbox'
        destinations = { vip.to = 'null', audit.to = 'stdout', rest.to = 'null' }
        routes = [
            { event_type = 'order.*', to = ['{outbox}', 'audit'] },
            { outbox = 't_*', aggregate_type = 'order', header.Region = 'e?', to = 'rest' },
        ]";
    for (selection, number, names) in [
        ("--outbox=vip", 1, json!(["vip", "audit"])),
        ("--outbox=t_1.outbox", 1, json!(["vip", "audit"])),
        ("--table=t_1.outbox", 1, json!(["vip", "audit"])),
        ("--outbox=t_2.outbox", 2, json!(["rest"])),
        ("--outbox=vip --route=x=vip,audit --route=*=rest", 2, json!(["rest"])),
    ] {
        let answer = answer(config, &format!("{PAID} {selection}"), 0);
        let shown: Value =
            answer["destinations"].as_array().unwrap().iter().map(|it| it["name"].clone()).collect();
        assert_eq!((&answer["route"]["number"], shown), (&json!(number), names), "{selection}");
    }

    assert_eq!(answer(config, "--event-type=order.paid --outbox=t_2.outbox", 1)["route"], Value::Null);
    route(config, PAID).failed_with(2, &["none is selected", "vip"]);
    route(config, "--event-type=e --outbox=other").failed_with(2, &["there is no outbox"]);
}

#[test]
fn the_destination_of_to_takes_every_message() {
    let arguments = "--event-type=a/b --idempotency-key=k --set=message_id={outbox}:{message_id}";
    let answer = answer("relay.to = 'http://127.0.0.1:1/{event_type}'", arguments, 0);
    let expected = json!({ "url": "http://127.0.0.1:1/a%2Fb", "message_id": "outbox:k" });
    assert_eq!(answer["destinations"][0]["address"], expected);
}

#[test]
fn a_secret_url_is_neither_needed_nor_shown() {
    for start in [
        "[destinations.d]\nto_file = 'url'",
        "[destinations.d]",
        "relay.to_file = 'url'\n[destination]",
        "[destination]",
    ] {
        let config = format!("{start}\nrouting_key = '{{header.region}}'");
        let destination = &answer(&config, PAID, 0)["destinations"][0];
        assert_eq!(destination["address"], json!({ "routing_key": "eu" }));
        assert!(destination["unchecked"].is_string(), "{destination}");
        assert!(answer(&config, "--event-type=e", 1)["destinations"][0]["rejected"].is_string());
    }

    let fixture = Fixture::bare();
    fixture.file("url", "http://127.0.0.1:1/s3cret/{header.region}");
    let code = |arguments| route_in(&fixture, "relay.to_file = 'url'", arguments).code;
    assert_eq!([PAID, "--event-type=e"].map(code), [0, 1]);
}

#[test]
fn what_a_relay_or_a_producer_would_refuse_is_bad_input() {
    let two = "destinations = { a.to = 'null', b.to = 'http://127.0.0.1:1/{typo}' }";
    for (config, arguments, cause) in [
        (two, "--event-type=e --route=e=a", "no route refers to"),
        (two, "--event-type=e --route=e=a --route=f=b", "unknown field"),
        (two, "--event-type=e --route=e=a,b --to=null", "both set"),
        ("", "--event-type=", "event_type is empty"),
        ("", "--event-type=e --header=a=1 --header=a=2", "twice"),
    ] {
        route(config, arguments).failed_with(2, &[cause]);
    }
}
