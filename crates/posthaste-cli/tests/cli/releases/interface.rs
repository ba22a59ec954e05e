//! The JSON fields and routes that the last release's manual shows still exist. `released/interface.txt` lists them.

use std::collections::BTreeSet;
use std::fs;

use posthaste_test_support::Receiver;
use serde_json::Value;

use super::branches::{CONFIG, webhooks};
use crate::support::{Fixture, HttpRelay, Ui, json_lines, until_matches};

/// The interface of a binary, as the entries of `released/interface.txt`.
#[derive(Default)]
struct Interface(BTreeSet<String>);

impl Interface {
    fn add_json(&mut self, path: &str, value: &Value) {
        self.0.insert(format!("json {path}"));
        let kind = match value {
            Value::Object(fields) => {
                return fields
                    .iter()
                    .for_each(|(name, field)| self.add_json(&format!("{path}.{name}"), field));
            }
            Value::Array(items) => {
                return items.iter().for_each(|item| self.add_json(&format!("{path}[]"), item));
            }
            Value::Null => return,
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
        };
        // Whether a field of `/readyz` has a value or null depends on timing.
        if !path.starts_with("readyz") {
            self.0.insert(format!("json {path} {kind}"));
        }
    }

    fn add_relay(&mut self, fixture: &Fixture) {
        let arguments = ["relay", "--to=null", "--http=127.0.0.1:0", "--count-every=50ms", "--lease=2m"];
        let relay = HttpRelay::new(fixture.start(&arguments));
        relay.until_metric("posthaste_settled_total", 2.0);
        relay.until_ready();

        self.add_json("readyz", &relay.readiness().1);
        self.add_json("status", &fixture.status());
        for route in ["/livez", "/readyz", "/readyz?exclude=destinations", "/metrics"] {
            if relay.get(route).0 != 404 {
                self.0.insert(format!("route {route}"));
            }
        }
    }

    fn add_messages(&mut self, fixture: &Fixture) {
        for message in fixture.list(&[]) {
            self.add_json("list", &message);
            self.add_json("show", &fixture.show(message["id"].as_str().unwrap()));
        }
    }

    /// Adds the JSON of the commands that search, explain and repair, on messages in every state.
    fn add_operations(&mut self, fixture: &Fixture) {
        fixture.enqueue(BLOCKED_MESSAGES);
        let processed = json_lines(&fixture.ok(&["list", "--json", "--event-type", "text"])).remove(0);
        let processed = processed["id"].as_str().unwrap();
        for command in [
            "explain",
            "explain --event-type blocked",
            "explain --aggregate b/1",
            "pause default",
            "status",
            "doctor --to null",
            "resume default",
            "retry --event-type blocker --state scheduled --yes",
            &format!("cancel {processed} --dry-run"),
            "cancel --aggregate b/1 --yes",
            "list --state dead",
            "list --group-by error",
            "show --event-type blocker",
            "redrive --event-type blocker --state cancelled --yes",
            "discard --event-type blocked --yes",
            "replay --event-type bytes --yes",
            "purge --event-type text --yes",
        ] {
            self.add_output(command.split(' ').next().unwrap(), fixture, command);
        }
    }

    fn add_dashboard(&mut self, fixture: &Fixture) {
        let ui = Ui::new(fixture.start(&["ui", "--no-password", "--listen=0", "--time-limit=2m"]));
        let pages = [
            "/",
            "/activity",
            "/dead",
            "/dead?exact_error=x",
            "/healthz",
            "/messages",
            "/messages/01890a5d-ac96-774b-bcce-b302099a8057",
            "/messages?state=ready&aggregate=b/1&event_type=e&idempotency_key=k&error=x&since=2h&until=now",
            "/relays",
            "/timeline?aggregate=b/1",
        ];
        self.add_pages("dashboard", &ui, &pages);
    }

    fn add_pages(&mut self, kind: &str, ui: &Ui, pages: &[&str]) {
        for page in pages {
            let response = ui.send(&format!("GET {page}"), "");
            let status = response.split(' ').nth(1).unwrap();
            self.0.insert(format!("{kind} GET {page} {status}"));
        }
    }

    /// Runs a command with `--json`, and adds its output under `path`.
    fn add_output(&mut self, path: &str, fixture: &Fixture, command: &str) {
        let arguments: Vec<_> = command.split(' ').chain(["--json"]).collect();
        let result = fixture.run(&arguments);
        let lines = json_lines(&result.stdout);
        assert!(!lines.is_empty(), "{command}: {result:?}");
        lines.iter().for_each(|line| self.add_json(path, line));
    }

    /// Adds the reports of a destination and of a target that have asked the relay to wait for an hour.
    fn add_outages(&mut self) {
        let fixture = &Fixture::bare();
        let receiver = Receiver::new();
        fixture.ok(&["migrate"]);
        receiver.refuse("/whole", 503, Some(3_600));
        receiver.refuse("/part", 429, Some(3_600));
        let configuration = format!(
            "[destinations.whole]\nto = '{}'\nisolate_event_types = false\n[destinations.part]\nto = '{}'\n\
             [[routes]]\nevent_type = 'whole'\nto = 'whole'\n[[routes]]\nto = 'part'",
            receiver.url("/whole"),
            receiver.url("/{event_type}"),
        );
        let configuration = fixture.file("relay.toml", configuration);
        fixture.enqueue(OUTAGE_MESSAGES);
        let arguments = [
            "relay",
            "--http",
            "127.0.0.1:0",
            "--lease",
            "3s",
            "--publish-timeout",
            "2m",
            "--config",
            &configuration,
        ];
        let relay = HttpRelay::new(fixture.start(&arguments));
        let status = until_matches(
            "both are reported",
            || fixture.status(),
            |status| {
                let [part, whole] = [0, 1].map(|index| &status["destinations"][index]);
                [&part["targets"][0], &whole["outage"]].iter().all(|it| it["retry_in_seconds"].is_number())
                    && status["published"] == 1
            },
        );
        self.add_json("status.destinations", &status["destinations"]);
        self.add_json("readyz", &relay.readiness().1);
        self.add_output("explain", fixture, "explain");
    }

    /// Adds what differs with many outboxes, one of which is broken.
    fn add_many_outboxes(&mut self) {
        let fixture = &Fixture::bare();
        fixture.ok(&["migrate"]);
        fixture.enqueue(MESSAGES);
        fixture.file("many.toml", "[outboxes.shop]\ntable = 'outbox'\n[outboxes.broken]\ntable = 'missing'");
        let arguments = ["relay", "--config=many.toml", "--to=null", "--http=127.0.0.1:0", "--lease=2m"];
        let relay = HttpRelay::new(fixture.start(&arguments));
        relay.until_metric("posthaste_settled_total{outbox=\"shop\"}", 2.0);
        let ready = until_matches(
            "ready with a warning",
            || relay.readiness(),
            |it| it.0 == 200 && it.1["warnings"][0].is_string(),
        );
        self.add_json("readyz(many)", &ready.1);
        self.add_output("status(many)", fixture, "status --config many.toml");
        self.add_output("doctor(many)", fixture, "doctor --config many.toml --to null");

        let ui = Ui::new(fixture.start(&[
            "ui",
            "--no-password",
            "--config=many.toml",
            "--listen=0",
            "--base-path=/ops",
        ]));
        self.add_pages("dashboard(many)", &ui, &["/healthz", "/ops/healthz", "/ops", "/ops/"]);
    }

    /// Adds the commands that cover all outboxes at once.
    fn add_all_outboxes(&mut self) {
        let fixture = &Fixture::bare();
        fixture.ok(&["migrate"]);
        fixture.enqueue(MESSAGES);
        fixture.file("many.toml", "[outboxes.shop]\ntable = 'outbox'\n[outboxes.other]\ntable = 'other'");
        fixture.ok(&["migrate", "--config=many.toml"]);
        fixture.ok(&["relay", "--drain", "--to=null", "--config=many.toml"]);
        for command in [
            "list",
            "show --event-type delayed",
            "explain --event-type delayed",
            "pause default --all-outboxes --yes",
            "resume default --all-outboxes --yes",
            "retry --state scheduled --all-outboxes --yes",
            "cancel --all --all-outboxes --yes",
            "redrive --state cancelled --all-outboxes --dry-run",
            "discard --all --all-outboxes --yes",
            "replay --event-type bytes --all-outboxes --yes",
            "purge --event-type text --all-outboxes --yes",
        ] {
            let name = command.split(' ').next().unwrap();
            self.add_output(&format!("{name}(many)"), fixture, &format!("{command} --config=many.toml"));
        }
    }

    /// Adds what differs for messages that are published at one destination, and dead at another.
    fn add_fan_out(&mut self) {
        let fixture = &Fixture::bare();
        let [_audit, broker] = webhooks(fixture);
        broker.refuse("/", 413, None);
        fixture.ok(&["migrate", CONFIG]);
        fixture.enqueue(MESSAGES);
        fixture.ok(&["relay", CONFIG, "--drain", "--lease=5m", "--publish-timeout=2m"]);
        for command in [
            "status",
            "list",
            "show --event-type text",
            "explain --event-type text",
            "redrive --event-type text --destination broker --dry-run",
            "replay --event-type text --destination audit --dry-run",
        ] {
            let name = command.split(' ').next().unwrap();
            self.add_output(&format!("{name}(fan-out)"), fixture, command);
        }
    }

    /// Adds the JSON of `tail`, `config route` and `cleanup`, and the dashboard's pages for one destination.
    fn add_watching_and_cleanup(&mut self) {
        let fixture = &Fixture::bare();
        let _receivers = webhooks(fixture);
        fixture.ok(&["migrate", CONFIG]);
        let mut tail = fixture.start(&["tail", "--payload", "--json"]);
        tail.wait_for_log("watching");
        fixture.enqueue(MESSAGES);
        for _ in MESSAGES.lines() {
            self.add_json("tail", &serde_json::from_str(&tail.line()).unwrap());
        }
        drop(tail);
        self.add_output("config route", fixture, &format!("config route {CONFIG} --event-type text"));

        fixture.ok(&["relay", CONFIG, "--drain", "--lease=5m", "--publish-timeout=2m"]);
        let ui = Ui::new(fixture.start(&["ui", "--no-password", "--listen=0", "--time-limit=2m"]));
        self.add_pages(
            "dashboard(fan-out)",
            &ui,
            &["/messages?destination=audit", "/dead?destination=audit"],
        );
        self.add_output("cleanup", fixture, "cleanup --once --retention 1ms");
    }

    /// Adds the history of a message, and the page of a destination.
    fn add_history_and_destinations(&mut self) {
        let fixture = &Fixture::bare();
        let [_audit, broker] = webhooks(fixture);
        broker.refuse("/", 413, None);
        fixture.ok(&["migrate", CONFIG, "--add=history"]);
        fixture.enqueue(MESSAGES);
        fixture.ok(&["relay", CONFIG, "--drain", "--lease=5m", "--publish-timeout=2m"]);
        fixture.ok(&["redrive", "--all"]);
        self.add_output("show(history)", fixture, "show --event-type text");

        let ui = Ui::new(fixture.start(&["ui", "--no-password", "--listen=0", "--time-limit=2m"]));
        self.add_pages("dashboard(fan-out)", &ui, &["/destinations/audit"]);
    }

    /// Adds the JSON about pending messages that have failed.
    fn add_failed_messages(&mut self) {
        let fixture = &Fixture::bare();
        fixture.ok(&["migrate"]);
        fixture.enqueue(BLOCKED_MESSAGES);
        fixture
            .execute("UPDATE outbox SET attempts = 1, last_error = 'HTTP 500' WHERE event_type = 'blocker'");

        for command in
            ["status", "explain", "list --state failed --group-by error", "retry --state failed --dry-run"]
        {
            let name = command.split(' ').next().unwrap();
            self.add_output(&format!("{name}(failed)"), fixture, command);
        }
    }
}

const MESSAGES: &str = r#"{"event_type":"text","aggregate_type":"a","aggregate_id":"1","payload":"x","content_type":"text/plain"}
{"event_type":"bytes","payload_base64":"/w==","headers":{"name":"value"},"idempotency_key":"k"}
{"event_type":"delayed","id":"01890a5d-ac96-774b-bcce-b302099a8057","delay":"1h"}
"#;

const BLOCKED_MESSAGES: &str = r#"{"event_type":"blocker","aggregate_type":"b","aggregate_id":"1","delay":"1h"}
{"event_type":"blocked","aggregate_type":"b","aggregate_id":"1"}
"#;

const OUTAGE_MESSAGES: &str = r#"{"event_type":"whole"}
{"event_type":"part"}
{"event_type":"healthy"}
"#;

fn current_interface() -> BTreeSet<String> {
    let mut interface = Interface::default();
    let fixture = &Fixture::new();
    fixture.enqueue(MESSAGES);
    interface.add_relay(fixture);
    interface.add_messages(fixture);
    interface.add_operations(fixture);
    interface.add_dashboard(fixture);

    interface.add_outages();
    interface.add_many_outboxes();
    interface.add_all_outboxes();
    interface.add_fan_out();
    interface.add_watching_and_cleanup();
    interface.add_history_and_destinations();
    interface.add_failed_messages();
    interface.0
}

#[test]
fn the_json_fields_and_routes_of_the_manual_exist() {
    let current = current_interface();
    // The next release's entries are taken from this file.
    let listing = current.iter().map(String::as_str).collect::<Vec<_>>().join("\n");
    fs::write(concat!(env!("CARGO_TARGET_TMPDIR"), "/interface.txt"), listing).unwrap();

    let recorded = include_str!("released/interface.txt").lines();
    let missing: Vec<_> = recorded.filter(|entry| !current.contains(*entry)).collect();
    assert!(missing.is_empty(), "removed or changed since the last release: {missing:#?}");
}
