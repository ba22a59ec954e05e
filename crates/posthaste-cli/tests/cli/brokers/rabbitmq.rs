//! `relay --to amqp://…`: delivery to a real broker, and the errors when it fails.

use std::collections::BTreeSet;

use lapin::options::{BasicGetOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::FieldTable;
use lapin::{Connection, ConnectionProperties, ExchangeKind};
use posthaste_test_macros::needs;
use posthaste_test_support::shared::rabbitmq_url;

use crate::no_server::identity::{drain, tenants};
use crate::support::{Fixture, doctor, exchange, numbered_lines, run, until};

#[needs(rabbitmq)]
#[tokio::test]
async fn messages_are_published_to_the_broker() {
    let url = rabbitmq_url();
    let connection = Connection::connect(&url, ConnectionProperties::default()).await.unwrap();
    let (channel, exchange, queue) = exchange(&connection).await;
    let fixture = Fixture::new();
    fixture.enqueue(&numbered_lines(500, 7));
    let to =
        format!("{url}?exchange={exchange}&routing_key=eu.%7Bevent_type%7D&default_content_type=text/x+y");
    let run = tokio::task::spawn_blocking(move || {
        let result = fixture.run(&["relay", "--drain", "--to", &to]);
        (fixture, result)
    });
    let (fixture, result) = run.await.unwrap();
    assert!(result.stderr.contains("published 500 messages in "), "{}", result.stderr);
    assert!(
        result.stderr.contains("set POSTHASTE_TO"),
        "no warning about the visible password: {}",
        result.stderr
    );
    assert!(!result.stderr.contains("guest:guest"), "{}", result.stderr);
    assert_eq!(result.succeeded(), "");
    assert_eq!(fixture.status()["ready"], 0);
    let (mut ids, options) = (BTreeSet::new(), BasicGetOptions { no_ack: true });
    while let Some(message) = channel.basic_get(queue.as_str().into(), options).await.unwrap() {
        assert!(message.delivery.routing_key.as_str().starts_with("eu."));
        assert_eq!(message.delivery.properties.content_type().as_ref().unwrap().as_str(), "text/x+y");
        ids.insert(message.delivery.properties.message_id().as_ref().unwrap().to_string());
    }
    assert_eq!(ids.len(), 500);
}

#[needs(rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_property_dead_letters_a_message_only_for_the_destination_that_opts_in() {
    let connection = Connection::connect(&rabbitmq_url(), ConnectionProperties::default()).await.unwrap();
    let ((channel, exchange, queue), fixture) = (exchange(&connection).await, Fixture::new());
    let destination = |name| {
        format!(
            "[destinations.{name}]\nto = '{}'\nexchange = '{exchange}'\nrouting_key = '{name}'\n",
            rabbitmq_url()
        )
    };
    let config = destination("plain")
        + &destination("opted")
        + "header_properties = ['priority']\n[[routes]]\nto = ['plain', 'opted']";
    let config = fixture.file("posthaste.toml", config);
    fixture.ok(&["migrate", "--config", &config]);
    for priority in ["high", "7"] {
        fixture.enqueue(&format!(r#"{{"event_type":"e","headers":{{"priority":"{priority}"}}}}"#));
    }
    fixture.run(&["relay", "--drain", "--lease=5m", "--publish-timeout=2m", "--config", &config]);
    let (mut arrived, options) = (Vec::new(), BasicGetOptions { no_ack: true });
    while let Some(message) = channel.basic_get(queue.as_str().into(), options).await.unwrap() {
        arrived.push(format!(
            "{} {:?}",
            message.delivery.routing_key,
            message.delivery.properties.priority()
        ));
    }
    arrived.sort();
    assert_eq!(arrived, ["opted Some(7)", "plain None", "plain None"]);
    let dead = fixture.list(&["--state=dead", "--config", &config]);
    assert!(matches!(&dead[..], [only] if only.to_string().contains("header priority must be")), "{dead:?}");
}

#[needs(rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn a_returned_message_is_not_taken_for_one_of_another_outbox_with_its_id() {
    let connection = Connection::connect(&rabbitmq_url(), ConnectionProperties::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    let name = format!("posthaste_test_{}", posthaste::MessageId::generate());
    let options = ExchangeDeclareOptions { auto_delete: true, ..ExchangeDeclareOptions::default() };
    channel
        .exchange_declare(name.as_str().into(), ExchangeKind::Headers, options, FieldTable::default())
        .await
        .unwrap();
    let options = QueueDeclareOptions { exclusive: true, ..QueueDeclareOptions::default() };
    let queue =
        channel.queue_declare("".into(), options, FieldTable::default()).await.unwrap().name().clone();
    let mut binding = FieldTable::default();
    for (name, value) in [("x-match", "all-with-x"), ("x-outbox-name", "a_outbox")] {
        binding.insert(name.into(), lapin::types::AMQPValue::LongString(value.into()));
    }
    channel
        .queue_bind(queue, name.as_str().into(), "".into(), QueueBindOptions::default(), binding)
        .await
        .unwrap();
    let line = |key| format!(r#"{{"event_type":"e","idempotency_key":"{key}"}}"#);
    let fixture = tenants(&(0..300).map(line).collect::<Vec<_>>().join("\n"));
    let url = format!("{}?exchange={name}&channels=1", rabbitmq_url());
    drain(&fixture, &url, &["--outboxes=*_outbox", "--max-attempts=1", "--grace-period=0s"]);
    let processed = |table| fixture.list(&["--state=processed", "--limit=1000", table]).len();
    assert_eq!(["--table=a_outbox", "--table=b_outbox"].map(processed), [300, 0]);
}

#[test]
fn an_unavailable_broker_counts_no_attempts_and_shows_no_password() {
    let fixture = Fixture::new();
    fixture.enqueue(&numbered_lines(5, 2));
    let to = fixture.file("to", "amqp://ann:s3cret@127.0.0.1:1/?exchange=x");
    let mut relay = fixture.start(&["relay", "--max-attempts", "1", "--grace-period=0s", "--to-file", &to]);
    let mut stderr = String::new();
    // Each pause follows a failed publish.
    while stderr.matches("pause=").count() < 2 {
        stderr += &relay.wait_for_log("");
    }
    relay.signal("TERM");
    let (code, _, rest) = relay.end();
    stderr += &rest;
    assert_eq!(code, Some(0), "{stderr}");
    assert!(stderr.contains("connection refused") && !stderr.contains("s3cret"), "{stderr}");
    let left = fixture.list(&["--state", "ready"]);
    assert_eq!(left.len(), 5);
    assert!(left.iter().all(|message| message["attempts"] == 0), "{left:?}");
}

#[test]
fn url_errors_do_not_show_the_password() {
    let fixture = Fixture::new();
    for (url, expected) in [
        ("amqp://ann:s3cret@host/?exchnage=x", "\"exchnage\""),
        ("amqp://ann:s3cret@host/?exchange=x&routing_key=%7Btype%7D", "the fields are event_type"),
        ("amqp://ann:s3cret@host/a/b", "%2F"),
        ("amqps://ann:s3cret@host/?cacertfile=/nowhere.pem", "/nowhere.pem"),
        ("rabbit://ann:s3cret@host/", "--to names no destination"),
    ] {
        let result = fixture.run(&["relay", "--drain", "--to", url]);
        assert!(!result.stderr.contains("s3cret"), "{}", result.stderr);
        result.failed_with(2, &[expected]);
    }
}

#[needs(rabbitmq)]
#[test]
fn rabbitmq_unroutable_messages_cost_attempts_only_without_a_grace_period() {
    let files = Fixture::bare();
    let to = format!("{}/?routing_key=nobody.{}", rabbitmq_url(), posthaste::MessageId::generate());
    let (named, no_grace) = (format!("destinations.r.to={to}"), format!("{to}&unroutable_grace=0"));
    let printed = files.file("printed.toml", files.ok(&["config", "check"]));
    let limited = files.file("limited.toml", "[relay]\nmax_attempts = 5\n");
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../posthaste.toml");
    let cases: [(&[&str], _, _); 10] = [
        (&["--to", &to], None, false),
        (&["--to", &to, "--config", &printed], None, false),
        (&["--to", &to, "--config", sample], None, false),
        (&["--set", &named, "--set", "destinations.r.retry_base=2s"], None, false),
        (&["--to", &to, "--max-attempts", "5"], None, false),
        (&["--to", &to, "--config", &limited], None, false),
        (&["--to", &to], Some(("POSTHASTE_GRACE_PERIOD", "0s")), true),
        (&["--set", &named, "--set", "destinations.r.grace_period=0s"], None, true),
        (&["--set", &named, "--set", "destinations.r.unroutable_grace=0s"], None, true),
        (&["--to", &no_grace], None, true),
    ];
    for (arguments, variable, is_counted) in cases {
        let fixture = Fixture::new();
        let id = fixture.enqueue_one(&["--event-type", "e"]);
        let mut command = fixture.command(&[&["relay", "--drain"], arguments].concat());
        command.envs(variable);
        run(command, b"").succeeded();
        let message = fixture.show(&id);
        assert_eq!(message["last_error"], "unroutable", "{arguments:?}");
        assert_eq!(message["attempts"] != 0, is_counted, "{arguments:?}");
    }
}

#[needs(rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn the_advice_for_an_unbound_event_type_unblocks_its_key() {
    let connection = Connection::connect(&rabbitmq_url(), ConnectionProperties::default()).await.unwrap();
    let (channel, exchange, queue) = exchange(&connection).await;
    let (queue, name, none) = (queue.as_str(), exchange.as_str(), FieldTable::default);
    channel
        .queue_bind(queue.into(), name.into(), "order.paid".into(), QueueBindOptions::default(), none())
        .await
        .unwrap();
    channel.queue_unbind(queue.into(), name.into(), "#".into(), none()).await.unwrap();

    let fixture = Fixture::new();
    let config = "--config=posthaste.toml";
    fixture.ok(&["init", "--to", &format!("{}?exchange={exchange}", rabbitmq_url())]);
    assert!(doctor(&fixture, config).expect("bindings", "info").contains("allow_unroutable"));
    for event_type in ["order.created", "order.paid"] {
        fixture.enqueue_one(&["--event-type", event_type, "--aggregate=order/7"]);
    }

    let relay = fixture.start(&["relay", config]);
    for command in ["explain", "explain --json", "explain --aggregate order/7", "doctor", "status"] {
        until(command, || format!("{:?}", fixture.run_line(command)).contains("allow_unroutable"));
    }
    let report = format!("{:?}", fixture.run_line(&format!("doctor {config}")));
    assert!(!report.contains("hint: bind"), "the hint repeats a fix: {report}");
    relay.signal("TERM");
    relay.end();
    let next = async || channel.basic_get(queue.into(), BasicGetOptions { no_ack: true }).await.unwrap();
    assert!(next().await.is_none());

    let text = std::fs::read_to_string(fixture.path("posthaste.toml")).unwrap();
    fixture.file("posthaste.toml", text.replace("# allow_unroutable", "allow_unroutable"));
    let _relay = fixture.start(&["relay", config]);
    until("both messages to be published", || fixture.list(&["--state=published"]).len() == 2);
    assert_eq!(next().await.unwrap().delivery.routing_key.as_str(), "order.paid");
}
