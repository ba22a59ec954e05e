//! Which URLs a relay without routes takes for the destination of a branch.

use posthaste_testkit::reserve_port;

use crate::support::{Fixture, run};

/// Checks that the branch of the first URL is that of the second, and of no later one. Nothing listens at `HOST`.
fn check(urls: &[&str]) {
    let fixture = Fixture::new();
    let host = format!("127.0.0.1:{}", reserve_port());
    let run = |line: &str| {
        let line = line.replace("HOST", &host);
        let mut command = fixture.command(&line.split(' ').collect::<Vec<_>>());
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        run(command, b"")
    };
    let routed = format!(
        "relay --drain --route *=a,b --set destinations.b.to=null --set destinations.a.to={}",
        urls[0]
    );
    for line in ["migrate --add-branch a,b", &routed, "pause a", "enqueue --event-type e", &routed] {
        run(line).succeeded();
    }

    run(&format!("relay --drain --to {}", urls[1])).succeeded();
    for other in &urls[2..] {
        run(&format!("relay --drain --to {other}")).failed_with(2, &["--to-name"]);
    }
}

#[test]
fn an_address_has_the_server_and_the_target_but_no_credentials() {
    check(&[
        "http://u:old@HOST/{event_type}?token=old&x=1&y=2",
        "HTTP://HOST/{event_type}?y=2&x=1&token=new",
        "http://HOST/{aggregate_type}?x=1&y=2",
        "http://HOST/{event_type}?x=2&y=2",
    ]);
    check(&["nats://u:old@HOST?subject=s", "nats://HOST --set subject=s", "nats://HOST?subject=t"]);
    check(&[
        "redis://:old@HOST/0?stream=s",
        "redis://HOST?stream=s",
        "redis://HOST/1?stream=s",
        "redis://HOST?stream=t",
    ]);
    check(&[
        "amqp://u:old@HOST/v?exchange=x",
        "amqp://u:new@HOST/v --set exchange=x",
        "amqp://HOST/w?exchange=x",
        "amqp://HOST/v?exchange=y",
        "amqp://HOST/v?exchange=x&routing_key=k",
    ]);
}

#[cfg(all(feature = "kafka", feature = "pubsub", feature = "sqs"))]
#[posthaste_test_macros::tier(kafka)]
#[test]
fn kafka_and_the_cloud_services_have_addresses() {
    check(&["kafka://HOST?topic=t", "kafka://HOST --set topic=t", "kafka://HOST?topic=u"]);
    let queue = |name, key| {
        format!(
            "sqs://{name}?endpoint=http://HOST&region=us-east-1&access_key_id={key}&secret_access_key={key}"
        )
    };
    check(&[&queue("q", "old"), &queue("q", "new"), &queue("r", "old")]);
    let topic = |name| format!("pubsub://{name}?endpoint=http://HOST&authenticate=false");
    check(&[&topic("p/orders"), &topic("projects/p/topics/orders"), &topic("p/others")]);
}

#[test]
fn config_route_shows_a_path_that_mixes_letters_and_digits() {
    let url = "http://127.0.0.1:1/apis/v1alpha1/orders";
    let answer = Fixture::bare().ok(&["config", "route", "--json", "--event-type", "a", "--to", url]);
    assert!(answer.contains(url), "{answer}");
}

#[test]
fn an_empty_server_name_indication_is_ignored() {
    for scheme in ["amqp", "amqps"] {
        let url = format!("{scheme}://127.0.0.1:1/?server_name_indication=");
        Fixture::bare().ok(&["config", "check", "--to", &url]);
    }
}
