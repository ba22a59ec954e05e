//! How the commands, `/readyz` and the metrics report a failing webhook.

use serde_json::{Value, json};

use crate::http::Asked;
use crate::support::{Bed, json_lines};
use crate::webhooks::receiver::Receiver;

fn start(bed: &Bed, url: &str, options: &[&str]) -> Asked {
    Asked::start(bed, &[&["--to", url, "--lease=3s", "--publish-timeout=2m"], options].concat())
}

fn wait_for_destination(bed: &Bed, what: &str, wanted: impl Fn(&Value) -> bool) {
    bed.wait_for_status(what, |status| wanted(&status["destinations"][0]));
}

fn has_reason(incident: &Value, reason: &str) -> bool {
    incident["reason"].as_str().is_some_and(|text| text.contains(reason))
}

pub(crate) fn an_outage_is_shown_with_its_cause_until_it_ends(bed: &Bed) {
    let receiver = Receiver::new();
    receiver.kill();
    let id = bed.enqueue_one(&["--event-type", "e", "--aggregate", "order/7"]);
    let relay = start(bed, &receiver.url("/"), &[]);
    wait_for_destination(bed, "unavailable", |it| {
        it["state"] == "unavailable" && has_reason(&it["outage"], "connection refused")
    });
    for command in [
        &["status"][..],
        &["explain"],
        &["explain", &id],
        &["explain", "--aggregate", "order/7"],
        &["doctor"],
    ] {
        let text = bed.run(command).stdout;
        assert!(
            text.contains("default unavailable since ") && text.contains("connection refused"),
            "{command:?}: {text}"
        );
    }
    for command in [&["explain", "--json"][..], &["explain", "--json", &id]] {
        assert_eq!(json_lines(&bed.ok(command))[0]["cause"], "unavailable");
    }
    relay.until_unready("connection refused");
    assert!(has_reason(&relay.readiness().1["destinations"][0]["outage"], "connection refused"));
    relay.until_metric_is(
        "positive",
        "posthaste_destination_outage_seconds{destination=\"default\"}",
        |it| it > 0.0,
    );

    receiver.start();
    wait_for_destination(bed, "running", |it| it["state"] == "running" && it["outage"].is_null());
    bed.wait_for_status("idle", |status| status["in_flight"] == 0 && status["published"] == 1);
    assert!(!bed.ok(&["status"]).contains("unavailable"));
}

#[test]
fn doctor_reports_a_webhook_that_returns_502_as_unavailable() {
    let (bed, receiver) = (Bed::new(), Receiver::new());
    bed.enqueue(&"{\"event_type\":\"e\",\"headers\":{\"reply-status\":\"502\"}}\n".repeat(20));
    let relay = start(&bed, &receiver.url("/"), &[]);
    wait_for_destination(&bed, "failing", |it| {
        it["state"] == "unavailable" && has_reason(&it["outage"], "502")
    });
    relay.until_unready("502");
    let ran = bed.run(&["doctor", "--to", &receiver.url("/")]);
    assert!(
        ran.code == 1 && ran.stdout.contains("502") && !ran.stdout.contains("(HTTP) is available"),
        "{ran:?}"
    );
}

#[test]
fn a_drain_reports_why_messages_remain() {
    for (path, failing) in
        [("/", "because destination default is"), ("/{event_type}", "/e of destination default is")]
    {
        let (bed, receiver) = (Bed::new(), Receiver::new());
        bed.enqueue(&"{\"event_type\":\"e\",\"headers\":{\"reply-status\":\"401\"}}\n".repeat(20));
        let ran = bed.run(&["relay", "--drain", "--retry-base=1ms", "--to", &receiver.url(path)]);
        assert!(ran.code == 0 && ran.stderr.contains(&format!("{failing} failing: HTTP 401")), "{ran:?}");
    }
}

#[test]
fn resume_and_retry_end_a_retry_after() {
    for command in [&["resume", "default"][..], &["retry", "--all"]] {
        let (bed, receiver) = (Bed::new(), Receiver::new());
        receiver.refuse("/limited", 429, Some(3600));
        bed.enqueue_one(&["--event-type", "limited"]);
        let relay = start(&bed, &receiver.url("/{event_type}"), &[]);
        wait_for_destination(&bed, "waiting for an hour", |it| {
            it["targets"][0]["retry_in_seconds"].as_u64() > Some(3_000)
                && has_reason(&it["targets"][0], "429")
        });
        assert_eq!(receiver.refused("/limited"), 1);
        relay.until_metric("posthaste_destination_failing_targets{destination=\"default\"}", 1.0);
        let status = bed.ok(&["status"]);
        assert!(
            status.contains("/limited throttled since ") && status.contains("posthaste resume default"),
            "{status}"
        );
        bed.enqueue_one(&["--event-type", "other"]);
        bed.wait_for_status("delivering to the other path", |_| receiver.requests().len() == 1);

        receiver.accept("/limited");
        assert!(!bed.run(&["retry", "--all", "--dry-run"]).stderr.contains("again now"));
        let ran = bed.run(command);
        assert!(ran.code == 0 && ran.stderr.contains("again now"), "{ran:?}");
        wait_for_destination(&bed, "recovered", |it| {
            it["targets"] == json!([]) && receiver.requests().len() == 2
        });
    }
}

#[test]
fn the_grace_period_can_be_set_for_the_relay_and_for_a_destination() {
    let receiver = Receiver::new();
    let url = receiver.url("/");
    let fast = "[relay]\nretry_base = \"1ms\"\nmax_in_flight = 77\n";
    let settings = "grace_period = \"0s\"\nfixed_concurrency = true\n";
    for (name, config) in [
        ("default", format!("{fast}to = \"{url}\"\n{settings}")),
        ("hook", format!("{fast}[destinations.hook]\nto = \"{url}\"\n{settings}")),
    ] {
        let bed = Bed::new();
        let relay = Asked::of(bed.start(&[
            "relay",
            "--http=127.0.0.1:0",
            "--config",
            &bed.file("posthaste.toml", config),
        ]));
        relay.until_metric(
            &format!("posthaste_destination_concurrency_limit{{destination=\"{name}\"}}"),
            77.0,
        );
        bed.enqueue(r#"{"event_type":"e","headers":{"reply-status":"500"}}"#);
        bed.wait_for_status("dead", |status| status["dead"] == 1);
    }
}
