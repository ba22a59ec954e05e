//! How the commands, `/readyz` and the metrics report a failing webhook.

use posthaste_test_macros::matrix;
use posthaste_test_support::Receiver;
use serde_json::{Value, json};

use crate::support::{Fixture, HttpRelay, json_lines};

fn start(fixture: &Fixture, url: &str, options: &[&str]) -> HttpRelay {
    HttpRelay::start(fixture, &[&["--to", url, "--lease=3s", "--publish-timeout=2m"], options].concat())
}

fn wait_for_destination(fixture: &Fixture, what: &str, wanted: impl Fn(&Value) -> bool) {
    fixture.wait_for_status(what, |status| wanted(&status["destinations"][0]));
}

fn has_reason(incident: &Value, reason: &str) -> bool {
    incident["reason"].as_str().is_some_and(|text| text.contains(reason))
}

#[matrix(sqlite, postgres, mysql, slow(mariadb))]
fn an_outage_is_shown_with_its_cause_until_it_ends(fixture: &Fixture) {
    let receiver = Receiver::new();
    receiver.kill();
    let id = fixture.enqueue_one(&["--event-type", "e", "--aggregate", "order/7"]);
    let relay = start(fixture, &receiver.url("/"), &[]);
    wait_for_destination(fixture, "unavailable", |it| {
        it["state"] == "unavailable" && has_reason(&it["outage"], "connection refused")
    });
    let (line, sentence) =
        ("default unavailable since ", "The destination default has been unavailable since ");
    for (command, expected) in [
        (&["status"][..], line),
        (&["explain"], line),
        (&["explain", &id], sentence),
        (&["explain", "--aggregate", "order/7"], sentence),
        (&["doctor"], line),
    ] {
        let text = fixture.run(command).stdout;
        assert!(text.contains(expected) && text.contains("connection refused"), "{command:?}: {text}");
    }
    for command in [&["explain", "--json"][..], &["explain", "--json", &id]] {
        assert_eq!(json_lines(&fixture.ok(command))[0]["cause"], "unavailable");
    }
    relay.until_unready("connection refused");
    assert!(has_reason(&relay.readiness().1["destinations"][0]["outage"], "connection refused"));
    relay.until_metric_matches(
        "positive",
        "posthaste_destination_outage_seconds{destination=\"default\"}",
        |it| it > 0.0,
    );

    receiver.start();
    wait_for_destination(fixture, "running", |it| it["state"] == "running" && it["outage"].is_null());
    fixture.wait_for_status("idle", |status| status["in_flight"] == 0 && status["published"] == 1);
    assert!(!fixture.ok(&["status"]).contains("unavailable"));
}

#[matrix(sqlite, postgres, mysql, slow(mariadb))]
fn lag_grows_across_retries_and_ignores_a_delay(fixture: &Fixture) {
    let receiver = Receiver::new();
    receiver.refuse("/e", 500, None);
    fixture.enqueue_one(&["--event-type", "e", "--aggregate", "order/1", "--delay", "1h"]);
    fixture.enqueue_one(&["--event-type", "e", "--aggregate", "order/1"]);
    assert_eq!(fixture.status()["lag_seconds"], 0.0);

    fixture.enqueue_one(&["--event-type", "e", "--aggregate", "order/2"]);
    let relay = start(fixture, &receiver.url("/{event_type}"), &["--retry-base=1h", "--retry-cap=1h"]);
    fixture.wait_for_status("overdue, but not ready", |status| {
        status["lag_seconds"].as_f64() > Some(0.0) && status["oldest_ready_age_seconds"] == 0.0
    });
    relay.until_metric_matches("positive", "posthaste_lag_seconds", |it| it > 0.0);
}

#[test]
fn it_is_an_outage_if_the_only_target_fails_and_the_only_relay_is_no_standby() {
    let (fixture, receiver) = (Fixture::new(), Receiver::new());
    receiver.refuse("/e", 500, None);
    fixture.enqueue_one(&["--event-type", "e"]);
    let relay =
        start(&fixture, &receiver.url("/{event_type}"), &["--retry-base=1ms", "--set=keep_error_body=true"]);
    relay.until_unready("HTTP 500");
    relay.until_metric_matches(
        "lasting",
        "posthaste_destination_outage_seconds{destination=\"default\"}",
        |it| it > 4.5,
    );
    assert_eq!(relay.readiness().1["destinations"][0]["standby"], false);
    assert_eq!(fixture.run(&["doctor"]).code, 1);
}

#[test]
fn doctor_reports_a_webhook_that_returns_502_as_unavailable() {
    let (fixture, receiver) = (Fixture::new(), Receiver::new());
    fixture.enqueue(&"{\"event_type\":\"e\",\"headers\":{\"reply-status\":\"502\"}}\n".repeat(20));
    let relay = start(&fixture, &receiver.url("/"), &[]);
    wait_for_destination(&fixture, "failing", |it| {
        it["state"] == "unavailable" && has_reason(&it["outage"], "502")
    });
    relay.until_unready("502");
    let result = fixture.run(&["doctor", "--to", &receiver.url("/")]);
    assert!(
        result.code == 1 && result.stdout.contains("502") && result.stdout.contains("relays report failures"),
        "{result:?}"
    );
}

#[test]
fn a_drain_reports_why_messages_remain() {
    for (path, failing) in
        [("/", "because destination default is"), ("/{event_type}", "/e of destination default is")]
    {
        let (fixture, receiver) = (Fixture::new(), Receiver::new());
        fixture.enqueue(&"{\"event_type\":\"e\",\"headers\":{\"reply-status\":\"401\"}}\n".repeat(20));
        let relay = ["relay", "--drain", "--retry-base=1ms", "--set=isolate_event_types=false"];
        let result = fixture.run(&[&relay[..], &["--to", &receiver.url(path)]].concat());
        assert!(
            result.code == 0 && result.stderr.contains(&format!("{failing} failing: HTTP 401")),
            "{result:?}"
        );
    }
}

#[test]
fn resume_and_retry_end_a_retry_after() {
    for command in [&["resume", "default"][..], &["retry", "--all"]] {
        let (fixture, receiver) = (Fixture::new(), Receiver::new());
        receiver.refuse("/limited", 429, Some(3600));
        fixture.enqueue_one(&["--event-type", "limited"]);
        let relay = start(&fixture, &receiver.url("/{event_type}"), &[]);
        wait_for_destination(&fixture, "waiting for an hour", |it| {
            it["targets"][0]["retry_in_seconds"].as_u64() > Some(3_000)
                && has_reason(&it["targets"][0], "429")
        });
        assert_eq!(receiver.refused("/limited"), 1);
        relay.until_metric("posthaste_destination_failing_targets{destination=\"default\"}", 1.0);
        let status = fixture.ok(&["status"]);
        assert!(
            status.contains("has throttled every message for /limited since ")
                && status.contains("rate_limit")
                && !status.contains("posthaste resume"),
            "{status}"
        );
        fixture.enqueue_one(&["--event-type", "other"]);
        fixture.wait_for_status("delivering to the other path", |_| receiver.requests().len() == 1);

        receiver.accept("/limited");
        assert!(!fixture.run(&["retry", "--all", "--dry-run"]).stderr.contains("again now"));
        let result = fixture.run(command);
        assert!(result.code == 0 && result.stderr.contains("again now"), "{result:?}");
        wait_for_destination(&fixture, "recovered", |it| {
            it["targets"] == json!([]) && receiver.requests().len() == 2
        });
    }
}

#[matrix(sqlite, postgres, mysql)]
fn resume_retries_the_messages_that_store_a_retry_after(fixture: &Fixture) {
    let receiver = Receiver::new();
    receiver.refuse("/limited", 429, Some(3600));
    fixture.enqueue_one(&["--event-type", "limited"]);
    let _relay = start(fixture, &receiver.url("/{event_type}"), &[]);
    wait_for_destination(fixture, "waiting for an hour", |it| {
        it["targets"][0]["retry_in_seconds"].as_u64() > Some(3_000)
    });

    let status = fixture.status();
    let reason = status["destinations"][0]["targets"][0]["reason"].as_str().unwrap();
    let [throttled, other] = [("throttled", reason), ("other", "HTTP 500")].map(|(event_type, error)| {
        let id = fixture.enqueue_one(&["--event-type", event_type, "--delay", "1h"]);
        fixture.sql(&format!("UPDATE outbox SET last_error = '{error}' WHERE event_type = '{event_type}'"));
        id
    });
    let is_waiting = |id: &str| fixture.show(id)["state"] == "waiting";
    fixture.ok(&["resume", "default", "--dry-run"]);
    assert!(is_waiting(&throttled));

    receiver.accept("/limited");
    fixture.ok(&["resume", "default"]);
    assert!(!is_waiting(&throttled) && is_waiting(&other));
    fixture.wait_for_status("delivered", |_| receiver.requests().len() == 2);
}

#[test]
fn the_grace_period_can_be_set_for_the_relay_and_for_a_destination() {
    let receiver = Receiver::new();
    let url = receiver.url("/");
    let fast = "[relay]\nretry_base = \"1ms\"\nmax_attempts = 5\nmax_in_flight = 77\n";
    let settings = "grace_period = \"0s\"\nfixed_concurrency = true\n";
    for (name, config) in [
        ("default", format!("{fast}to = \"{url}\"\n{settings}")),
        ("hook", format!("{fast}[destinations.hook]\nto = \"{url}\"\n{settings}")),
    ] {
        let fixture = Fixture::new();
        let relay = HttpRelay::new(fixture.start(&[
            "relay",
            "--http=127.0.0.1:0",
            "--config",
            &fixture.file("posthaste.toml", config),
        ]));
        relay.until_metric(
            &format!("posthaste_destination_concurrency_limit{{destination=\"{name}\"}}"),
            77.0,
        );
        fixture.enqueue(r#"{"event_type":"e","headers":{"reply-status":"500"}}"#);
        fixture.wait_for_status("dead", |status| status["dead"] == 1);
    }
}

#[test]
fn throttled_messages_get_no_advice_to_retry_and_timeouts_name_their_settings() {
    for (error, settings, may_retry) in [
        ("HTTP 429 Too Many Requests", &["rate_limit"][..], false),
        ("timed out waiting for the webhook endpoint", &["publish_timeout", "max_in_flight"], true),
    ] {
        let fixture = Fixture::new();
        let id = fixture.enqueue_one(&["--event-type=e", "--aggregate=order/7", "--delay=1h"]);
        fixture.execute(&format!("UPDATE outbox SET last_error = '{error}', created_at = 1"));
        fixture.enqueue_one(&["--event-type=e", "--aggregate=order/7"]);

        for command in [&["status"][..], &["explain"], &["explain", &id], &["explain", "--json"]] {
            let output = fixture.ok(command);
            assert!(settings.iter().all(|setting| output.contains(setting)), "{output}");
            assert_eq!(output.contains("posthaste retry"), may_retry, "{output}");
        }
    }
}

#[test]
fn a_throttled_finding_keeps_its_number_of_commands_and_the_first_changes_nothing() {
    let fixture = Fixture::new();
    let id = fixture.enqueue_one(&["--event-type=e", "--aggregate=order/7", "--delay=1h"]);
    fixture.execute("UPDATE outbox SET last_error = 'HTTP 429 Too Many Requests', created_at = 1");
    fixture.enqueue_one(&["--event-type=e", "--aggregate=order/7"]);

    let output = fixture.ok(&["explain", "--json"]);
    assert!(output.contains(&format!(r#"["posthaste show {id}","posthaste cancel {id}"]"#)), "{output}");
    assert!(output.contains(r#"["posthaste list --state failed"#), "{output}");
}

#[test]
fn the_first_command_for_several_throttled_keys_works() {
    let fixture = Fixture::new();
    for key in ["order/7", "order/8", "order/7", "order/8"] {
        fixture.enqueue_one(&["--event-type=e", "--aggregate", key, "--delay=1h"]);
    }
    fixture.execute("UPDATE outbox SET last_error = 'HTTP 429 Too Many Requests', created_at = 1");

    let output = fixture.ok(&["explain"]);
    let (_, operands) = output.lines().find_map(|line| line.split_once("posthaste show")).expect(&output);
    fixture.run_line(&format!("show{operands}")).succeeded();
}

#[test]
fn explain_shows_the_timeout_of_a_message_whose_retry_is_in_flight() {
    let fixture = Fixture::new();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let id = fixture.enqueue_one(&["--event-type=e"]);
    fixture.execute("UPDATE outbox SET last_error = 'timed out waiting for the webhook endpoint'");
    let _relay = start(&fixture, &format!("http://{}/", silent.local_addr().unwrap()), &[]);
    let _request = silent.accept().unwrap();

    let output = fixture.ok(&["explain", &id]);
    assert!(output.contains("may be in flight") && output.contains("publish_timeout"), "{output}");
}
