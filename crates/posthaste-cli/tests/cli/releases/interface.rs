//! Released flags, variables, JSON fields, metrics and routes still exist.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;

use posthaste_test_macros::tier;
use posthaste_test_support::Receiver;
use serde_json::Value;

use super::branches::{CONFIG, webhooks};
use super::{Binary, CURRENT, RECORDS, is_at_least, releases};
use crate::no_server::help::listed_commands;
use crate::support::{Fixture, HttpRelay, Ui, json_lines, run, until_matches, until_some};

/// The interface of a binary, as the entries of `released/interface.txt`.
#[derive(Default)]
struct Interface(BTreeSet<String>);

impl Interface {
    fn add_command(&mut self, binary: &Binary<'_>, path: &[&str]) {
        let help = binary.ok(&[path, &["--help"]].concat());
        let command = [&["posthaste"], path].concat().join(" ");
        for option in help.replace("\n      --", "\n  --").split("\n  -").skip(1) {
            let (names, description) = option.split_once("  ").unwrap_or((option, ""));
            let (names, value) = names.split_once(" <").map_or((names, ""), |(names, _)| (names, " VALUE"));
            let choices = possible_values(description);
            let description = description.split_whitespace().collect::<Vec<_>>().join(" ");
            for flag in format!("-{}", names.trim()).split(", ") {
                self.0.insert(format!("flag {command} {flag}{value}"));
                if let Some(variable) = between(&description, "[env: ", &['=', ']']) {
                    self.0.insert(format!("variable {command} {flag} {variable}"));
                }
                for choice in &choices {
                    self.0.insert(format!("choice {command} {flag} {choice}"));
                }
            }
        }
        for name in listed_commands(&help) {
            if name != "help" {
                self.add_command(binary, &[path, &[name]].concat());
            }
        }
    }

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
        // Whether these reports have a value or null depends on timing and on the platform.
        if !path.starts_with("readyz") && !path.starts_with("bench") {
            self.0.insert(format!("json {path} {kind}"));
        }
    }

    fn add_metrics(&mut self, label_kind: &str, text: &str) {
        for line in text.lines() {
            if let Some(family) = line.strip_prefix("# TYPE ") {
                self.0.insert(format!("metric {family}"));
            } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
                let labels = labels.split("\",").filter_map(|pair| pair.split_once('='));
                self.0.extend(labels.map(|(label, _)| format!("{label_kind} {name} {label}")));
            }
        }
    }

    fn add_relay(&mut self, binary: &Binary<'_>) {
        let arguments = ["relay", "--http", "127.0.0.1:0", "--count-every", "50ms", "--lease", "2m"];
        let mut relay = HttpRelay::new(binary.start(&arguments, Stdio::piped()));
        for _ in 0..2 {
            self.add_json("relay", &serde_json::from_str(&relay.process.line()).unwrap());
        }
        relay.until_metric("posthaste_settled_total", 2.0);
        relay.until_metric("posthaste_messages{state=\"waiting\"}", 1.0);
        let ready = until_some("readiness", || Some(relay.readiness()).filter(|it| it.0 == 200));
        self.add_json("readyz", &ready.1);
        self.add_metrics("label", &relay.get("/metrics").1);
        let routes =
            ["/", "/livez", "/readyz", "/metrics"].into_iter().filter(|route| relay.get(route).0 != 404);
        self.0.extend(routes.map(|route| format!("route {route}")));
        self.add_json("status", &serde_json::from_str(&binary.ok(&["status", "--json"])).unwrap());
    }

    /// Adds the JSON of the commands that search, explain and repair, on messages in every state.
    fn add_operations(&mut self, binary: &Binary<'_>) {
        binary.enqueue(BLOCKED_MESSAGES);
        let processed = json_lines(&binary.ok(&["list", "--json", "--event-type", "text"])).remove(0);
        let processed = processed["id"].as_str().unwrap();
        for command in [
            "explain",
            "explain --event-type blocked",
            "explain --aggregate b/1",
            "pause default",
            "status",
            "doctor --to null",
            "resume default",
            "retry --event-type blocker --yes",
            &format!("cancel {processed} --dry-run"),
            "cancel --aggregate b/1 --yes",
            "list --state dead",
            "list --group-by error",
            "show --event-type blocker",
            "redrive --event-type blocker --yes",
            "discard --event-type blocked --yes",
            "replay --event-type bytes --yes",
            "purge --event-type text --yes",
        ] {
            self.add_output(command.split(' ').next().unwrap(), binary, command);
        }
    }

    fn add_dashboard(&mut self, binary: &Binary<'_>) {
        let ui = Ui::new(binary.start(&["ui", "--listen", "0"], Stdio::piped()));
        let pages = "/ /overview /find?q=k /messages /dead /relays /activity /timeline?aggregate=b/1 \
            /messages/01890a5d-ac96-774b-bcce-b302099a8057 /dead?exact_error=x \
            /messages?state=ready&aggregate=b/1&event_type=e&idempotency_key=k&error=x&since=2h&until=now&order=oldest";
        let mut requests: Vec<_> = pages.split(' ').map(|page| format!("GET {page}")).collect();
        for verb in ["pause", "resume", "retry", "cancel", "replay", "redrive", "discard"] {
            let query = match verb {
                "pause" | "resume" => "destination=default",
                _ => "event_type=none&confirmed=1",
            };
            requests.extend(["GET", "POST"].map(|method| format!("{method} /actions/{verb}?{query}")));
        }
        self.add_responses("dashboard", &ui, &requests);
    }

    fn add_responses(&mut self, kind: &str, ui: &Ui, requests: &[impl AsRef<str>]) {
        for request in requests.iter().map(AsRef::as_ref) {
            let response = ui.send(request, "");
            self.0.insert(format!("{kind} {request} {}", response.split(' ').nth(1).unwrap()));
        }
    }

    /// Runs a command with `--json`, and adds its output under `path`.
    fn add_output(&mut self, path: &str, binary: &Binary<'_>, command: &str) {
        let arguments: Vec<_> = command.split(' ').chain(["--json"]).collect();
        let result = run(binary.command(&arguments), b"");
        let lines = json_lines(&result.stdout);
        assert!(!lines.is_empty(), "{command}: {result:?}");
        lines.iter().for_each(|line| self.add_json(path, line));
    }

    /// Adds the aliases that work. The help omits some of them.
    fn add_aliases(&mut self, binary: &Binary<'_>) {
        for alias in ALIASES {
            let arguments: Vec<_> = alias.split(' ').chain(["-h"]).collect();
            if run(binary.command(&arguments), b"").code == 0 {
                self.0.insert(format!("alias posthaste {alias}"));
            }
        }
    }

    /// Adds the variables that are named after an outbox or a destination.
    fn add_named_variables(&mut self, binary: &Binary<'_>) {
        let file = binary
            .fixture
            .file("named.toml", "[outboxes.shop]\ntable = 'a'\n[destinations.hook]\nto = 'null'");
        for (variable, value) in
            [("POSTHASTE_OUTBOX_SHOP_TABLE", "b"), ("POSTHASTE_DESTINATION_HOOK_MAX_IN_FLIGHT", "7")]
        {
            let mut command = binary.command(&["config", "check", "--config", &file]);
            command
                .env_remove("POSTHASTE_DATABASE_URL")
                .env(variable, value)
                .args(["--database-url", "sqlite:a.db"]);
            let effective = run(command, b"").succeeded();
            let settings = effective.lines().filter_map(|line| line.strip_suffix("  # environment"));
            self.0.extend(settings.map(|setting| format!("variable {variable}={value} {setting}")));
        }
    }

    fn add_benchmarks(&mut self, binary: &Binary<'_>) {
        let small = "--messages 100 --warm-up 10";
        for (name, options) in [
            ("enqueue", small),
            ("floor", small),
            ("mixed", small),
            ("idle", "--for 300ms"),
            ("load", "--rates 20 --for 500ms"),
        ] {
            let command = format!("bench {name} {options} --repeats 1 --database-url sqlite:bench.db");
            self.add_output(&format!("bench({name})"), binary, &command);
        }
    }

    fn add_adoption(&mut self, path: &str) {
        let binary = Binary { path, fixture: &Fixture::bare() };
        binary.ok(&["migrate"]);
        let table =
            "CREATE TABLE events (id INTEGER PRIMARY KEY, payload TEXT); INSERT INTO events VALUES (1, 'x')";
        rusqlite::Connection::open(binary.fixture.database()).unwrap().execute_batch(table).unwrap();
        for options in ["--event-type e --backlog --dry-run", "--event-type e --backlog", "--undo"] {
            self.add_output("adopt", &binary, &format!("adopt --from events {options}"));
        }
    }

    /// Adds the reports of a destination and of a target that have asked the relay to wait for an hour.
    fn add_outages(&mut self, path: &str) {
        let (binary, receiver) = (Binary { path, fixture: &Fixture::bare() }, Receiver::new());
        binary.ok(&["migrate"]);
        receiver.refuse("/whole", 503, Some(3_600));
        receiver.refuse("/part", 429, Some(3_600));
        let configuration = format!(
            "[destinations.whole]\nto = '{}'\n[destinations.part]\nto = '{}'\n\
             [[routes]]\nevent_type = 'whole'\nto = 'whole'\n[[routes]]\nto = 'part'",
            receiver.url("/whole"),
            receiver.url("/{event_type}"),
        );
        let configuration = binary.fixture.file("relay.toml", configuration);
        binary.enqueue(OUTAGE_MESSAGES);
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
        let relay = HttpRelay::new(binary.start(&arguments, Stdio::piped()));
        let status = || serde_json::from_str::<Value>(&binary.ok(&["status", "--json"])).unwrap();
        let status = until_matches("both are reported", status, |status| {
            let [part, whole] = [0, 1].map(|index| &status["destinations"][index]);
            [&part["targets"][0], &whole["outage"]].iter().all(|it| it["retry_in_seconds"].is_number())
                && status["published"] == 1
        });
        self.add_json("status.destinations", &status["destinations"]);
        self.add_json("readyz", &relay.readiness().1);
        self.add_metrics("label", &relay.get("/metrics").1);
        self.add_output("explain", &binary, "explain");
    }

    /// Adds what differs with many outboxes, one of which is broken.
    fn add_many_outboxes(&mut self, path: &str) {
        let binary = Binary { path, fixture: &Fixture::bare() };
        binary.ok(&["migrate"]);
        binary.enqueue(MESSAGES);
        binary
            .fixture
            .file("many.toml", "[outboxes.shop]\ntable = 'outbox'\n[outboxes.broken]\ntable = 'missing'");
        let start = |command: &str| {
            binary.start(
                &command.split(' ').chain(["--config", "many.toml"]).collect::<Vec<_>>(),
                Stdio::piped(),
            )
        };
        let mut relay = HttpRelay::new(start("relay --http 127.0.0.1:0 --count-every 50ms --lease 2m"));
        for _ in 0..2 {
            self.add_json("relay(many)", &serde_json::from_str(&relay.process.line()).unwrap());
        }
        relay.until_metric("posthaste_settled_total{outbox=\"shop\"}", 2.0);
        relay.until_metric("posthaste_messages{outbox=\"shop\",state=\"waiting\"}", 1.0);
        let ready = until_matches(
            "ready with a warning",
            || relay.readiness(),
            |it| it.0 == 200 && it.1["warnings"][0].is_string(),
        );
        self.add_json("readyz(many)", &ready.1);
        self.add_metrics("label(many)", &relay.get("/metrics").1);
        self.add_output("status(many)", &binary, "status --config many.toml");
        self.add_output("doctor(many)", &binary, "doctor --config many.toml --to null");

        let pages = "/healthz /ops/healthz /ops /ops/ /ops/outboxes /ops/outboxes/ /ops/outboxes/shop/ /ops/outboxes/shop/overview \
            /ops/outboxes/shop/find?q=k /ops/outboxes/shop/messages /ops/outboxes/shop/dead /ops/outboxes/shop/relays \
            /ops/outboxes/shop/activity /ops/outboxes/shop/timeline?aggregate=a/1 \
            /ops/outboxes/shop/messages/01890a5d-ac96-774b-bcce-b302099a8057";
        let mut requests: Vec<_> = pages.split(' ').map(|page| format!("GET {page}")).collect();
        requests.extend(
            ["GET", "POST"]
                .map(|method| format!("{method} /ops/outboxes/shop/actions/pause?destination=default")),
        );
        self.add_responses("dashboard(many)", &Ui::new(start("ui --listen 0 --base-path /ops")), &requests);
    }

    /// Adds the commands and pages that cover all outboxes at once.
    fn add_all_outboxes(&mut self, path: &str) {
        let binary = Binary { path, fixture: &Fixture::bare() };
        binary.ok(&["migrate"]);
        binary.enqueue(MESSAGES);
        binary
            .fixture
            .file("many.toml", "[outboxes.shop]\ntable = 'outbox'\n[outboxes.other]\ntable = 'other'");
        binary.ok(&["migrate", "--config=many.toml"]);
        binary.ok(&["relay", "--drain", "--config=many.toml"]);
        for command in [
            "list",
            "show --event-type delayed",
            "explain --event-type delayed",
            "pause default --all-outboxes --yes",
            "resume default --all-outboxes --yes",
            "retry --all --all-outboxes --yes",
            "cancel --all --all-outboxes --yes",
            "redrive --all --all-outboxes --dry-run",
            "discard --all --all-outboxes --yes",
            "replay --event-type bytes --all-outboxes --yes",
            "purge --event-type text --all-outboxes --yes",
        ] {
            let name = command.split(' ').next().unwrap();
            self.add_output(&format!("{name}(many)"), &binary, &format!("{command} --config=many.toml"));
        }
        let ui = Ui::new(
            binary.start(&["ui", "--listen=0", "--time-limit=2m", "--config=many.toml"], Stdio::piped()),
        );
        let requests = [
            "GET /find?q=k",
            "GET /actions/pause?destination=default",
            "POST /actions/pause?destination=default",
            "POST /actions/resume?destination=default",
        ];
        self.add_responses("dashboard(many)", &ui, &requests);
    }

    /// Adds what differs for messages that are published at one destination, and dead at another.
    fn add_fan_out(&mut self, path: &str) {
        let binary = Binary { path, fixture: &Fixture::bare() };
        let [_audit, broker] = webhooks(binary.fixture);
        broker.refuse("/", 413, None);
        binary.ok(&["migrate", CONFIG]);
        binary.enqueue(MESSAGES);
        binary.ok(&["relay", CONFIG, "--drain", "--max-attempts=1", "--lease=5m", "--publish-timeout=2m"]);
        for command in [
            "status",
            "list",
            "show --event-type text",
            "explain --event-type text",
            "redrive --event-type text --destination broker --dry-run",
            "replay --event-type text --destination audit --dry-run",
        ] {
            let name = command.split(' ').next().unwrap();
            self.add_output(&format!("{name}(fan-out)"), &binary, command);
        }

        let arguments = ["relay", CONFIG, "--http=127.0.0.1:0", "--count-every=50ms", "--lease=2m"];
        let relay = HttpRelay::new(binary.start(&arguments, Stdio::piped()));
        relay.until_metric("posthaste_messages{state=\"dead\"}", 2.0);
        let ready = until_matches("readiness", || relay.readiness(), |it| it.0 == 200);
        self.add_json("readyz(fan-out)", &ready.1);
        self.add_metrics("label(fan-out)", &relay.get("/metrics").1);
    }

    /// Adds the JSON of `tail`, `config route` and `cleanup`, and the dashboard's pages for one destination.
    fn add_watching_and_cleanup(&mut self, path: &str) {
        let binary = Binary { path, fixture: &Fixture::bare() };
        let _receivers = webhooks(binary.fixture);
        binary.ok(&["migrate", CONFIG]);
        let mut tail = binary.start(&["tail", "--payload", "--json"], Stdio::piped());
        tail.wait_for_log("watching");
        binary.enqueue(MESSAGES);
        for _ in MESSAGES.lines() {
            self.add_json("tail", &serde_json::from_str(&tail.line()).unwrap());
        }
        drop(tail);
        self.add_output("config route", &binary, &format!("config route {CONFIG} --event-type text"));

        binary.ok(&["relay", CONFIG, "--drain", "--lease=5m", "--publish-timeout=2m"]);
        let ui = Ui::new(binary.start(&["ui", "--listen=0", "--time-limit=2m"], Stdio::piped()));
        let requests =
            ["messages", "dead", "actions/replay"].map(|page| format!("GET /{page}?destination=audit"));
        self.add_responses("dashboard(fan-out)", &ui, &requests);
        self.add_output("cleanup", &binary, "cleanup --once --retention 1ms");
    }

    /// Adds the history of a message, the page of a destination, and the readiness that ignores destinations.
    fn add_history_and_destinations(&mut self, path: &str) {
        let binary = Binary { path, fixture: &Fixture::bare() };
        let [_audit, broker] = webhooks(binary.fixture);
        broker.refuse("/", 413, None);
        binary.ok(&["migrate", CONFIG, "--add=history"]);
        binary.enqueue(MESSAGES);
        binary.ok(&["relay", CONFIG, "--drain", "--lease=5m", "--publish-timeout=2m"]);
        binary.ok(&["redrive", "--all"]);
        self.add_output("show(history)", &binary, "show --event-type text");

        let ui = Ui::new(binary.start(&["ui", "--listen=0", "--time-limit=2m"], Stdio::piped()));
        self.add_responses("dashboard(fan-out)", &ui, &["GET /destinations/audit"]);

        let relay = HttpRelay::new(
            binary.start(&["relay", CONFIG, "--http=127.0.0.1:0", "--lease=2m"], Stdio::piped()),
        );
        let route = "/readyz?exclude=destinations";
        until_matches("readiness", || relay.get(route).0, |status| *status == 200);
        self.0.insert(format!("route {route}"));
    }

    /// Adds the JSON about pending messages that have failed.
    fn add_failed_messages(&mut self, path: &str) {
        let binary = Binary { path, fixture: &Fixture::bare() };
        binary.ok(&["migrate"]);
        binary.enqueue(BLOCKED_MESSAGES);
        binary
            .fixture
            .execute("UPDATE outbox SET attempts = 1, last_error = 'HTTP 500' WHERE event_type = 'blocker'");

        for command in
            ["status", "explain", "list --state failed --group-by error", "retry --state failed --dry-run"]
        {
            let name = command.split(' ').next().unwrap();
            self.add_output(&format!("{name}(failed)"), &binary, command);
        }
    }
}

/// The values of an option. `--help` gives each a line if they have descriptions, and lists them in brackets otherwise.
fn possible_values(description: &str) -> Vec<String> {
    if let Some((_, list)) = description.split_once("Possible values:\n") {
        let lines = list.lines().map(str::trim).take_while(|line| !line.is_empty());
        let names = lines.filter_map(|line| line.strip_prefix("- ")?.split(':').next());
        return names.map(str::to_owned).collect();
    }

    let unwrapped = description.split_whitespace().collect::<Vec<_>>().join(" ");
    let list = between(&unwrapped, "[possible values: ", &[']']);
    list.iter().flat_map(|list| list.split(", ")).map(str::to_owned).collect()
}

fn between<'a>(text: &'a str, start: &str, end: &[char]) -> Option<&'a str> {
    text.split_once(start)?.1.split(end).next()
}

const ALIASES: [&str; 14] = [
    "adopt --key-column c",
    "adopt --topic-column c",
    "bench baseline",
    "bench drain --no-baseline",
    "bench latency",
    "completion",
    "list --cursor 0-00000000000000000000000000000000",
    "list --newest",
    "list --reverse",
    "list --time-limit 1s",
    "partitions --period day",
    "ui --bind 0",
    "ui --timeout 1s",
    "ui --user u",
];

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

pub(super) fn interface_of(path: &str) -> BTreeSet<String> {
    let mut interface = Interface::default();
    let binary = Binary { path, fixture: &Fixture::bare() };
    interface.add_command(&binary, &[]);
    let bench =
        binary.ok(&["bench", "drain", "--messages", "200", "--warm-up", "20", "--repeats", "1", "--json"]);
    interface.add_json("bench", &serde_json::from_str(&bench).unwrap());
    binary.ok(&["migrate"]);
    let log = run(binary.command(&["relay", "--drain", "--log-format", "json"]), b"").stderr;
    interface.add_json("log", json_lines(&log).last().unwrap());
    binary.enqueue(MESSAGES);
    interface.add_relay(&binary);
    for message in json_lines(&binary.ok(&["list", "--json"])) {
        interface.add_json("list", &message);
        let shown = binary.ok(&["show", "--json", message["id"].as_str().unwrap()]);
        interface.add_json("show", &serde_json::from_str(&shown).unwrap());
    }
    // Since 0.1.1.
    if interface.0.contains("flag posthaste explain --json") {
        interface.add_operations(&binary);
        interface.add_dashboard(&binary);
    }
    // Since 0.1.2.
    if interface.0.contains("flag posthaste adopt --json") {
        interface.add_responses(
            "dashboard",
            &Ui::new(binary.start(&["ui", "--listen", "0"], Stdio::piped())),
            &["GET /healthz"],
        );
        interface.add_aliases(&binary);
        interface.add_named_variables(&binary);
        interface.add_benchmarks(&binary);
        interface.add_adoption(path);
        interface.add_outages(path);
        interface.add_many_outboxes(path);
    }
    // Since 0.1.3.
    if interface.0.contains("flag posthaste migrate --add-branch VALUE") {
        interface.add_all_outboxes(path);
        interface.add_fan_out(path);
    }
    // Since 0.1.4.
    if interface.0.contains("flag posthaste tail --json") {
        interface.add_watching_and_cleanup(path);
    }
    // Since 0.1.5.
    if interface.0.contains("flag posthaste init --to VALUE") {
        interface.add_history_and_destinations(path);
    }
    // Since 0.1.6.
    if interface.0.contains("flag posthaste bench drain --recommended") {
        interface.add_failed_messages(path);
    }
    interface.0
}

/// Each recorded entry, with the first release that has it.
pub(super) fn recorded_interface() -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(format!("{RECORDS}/interface.txt")).unwrap();
    let lines = text.lines().map(|line| line.split_once(' ').unwrap());
    lines.map(|(since, entry)| (entry.to_owned(), since.to_owned())).collect()
}

#[tier(features)]
#[test]
fn released_flags_variables_fields_metrics_and_routes_exist() {
    let current = interface_of(CURRENT);
    let newest = releases().next_back().unwrap();

    let mut missing = recorded_interface();
    missing.retain(|entry, since| is_at_least(newest, since) && !current.contains(entry));
    assert!(missing.is_empty(), "removed or changed, with the first release of each: {missing:#?}");
}
