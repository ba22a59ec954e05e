//! Released flags, variables, configuration keys, JSON fields, metrics and routes still exist.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::{Binary, CURRENT, recorded, releases};
use crate::http::HttpRelay;
use crate::support::{Fixture, json_lines, run, until_some};
use crate::ui::Ui;

/// The interface of a binary, one entry per line of `released/COMMIT/interface.txt`.
#[derive(Default)]
struct Interface(BTreeSet<String>);

impl Interface {
    fn add_command(&mut self, binary: &Binary<'_>, path: &[&str]) {
        let help = binary.ok(&[path, &["-h"]].concat());
        let command = [&["posthaste"], path].concat().join(" ");
        for option in help.replace("\n      --", "\n  --").split("\n  -").skip(1) {
            let (names, description) = option.split_once("  ").unwrap_or((option, ""));
            let (names, value) = names.split_once(" <").map_or((names, ""), |(names, _)| (names, " VALUE"));
            let description = description.split_whitespace().collect::<Vec<_>>().join(" ");
            for flag in format!("-{}", names.trim()).split(", ") {
                self.0.insert(format!("flag {command} {flag}{value}"));
                if let Some(variable) = between(&description, "[env: ", &['=', ']']) {
                    self.0.insert(format!("variable {command} {flag} {variable}"));
                }
                for choice in
                    between(&description, "[possible values: ", &[']']).iter().flat_map(|it| it.split(", "))
                {
                    self.0.insert(format!("choice {command} {flag} {choice}"));
                }
            }
        }
        let commands =
            help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
        for name in commands.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()) {
            if !["", "help"].contains(&name) {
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

    fn add_metrics(&mut self, text: &str) {
        for line in text.lines() {
            if let Some(family) = line.strip_prefix("# TYPE ") {
                self.0.insert(format!("metric {family}"));
            } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
                let labels = labels.split("\",").filter_map(|pair| pair.split_once('='));
                self.0.extend(labels.map(|(label, _)| format!("label {name} {label}")));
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
        self.add_metrics(&relay.get("/metrics").1);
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
            let arguments: Vec<_> = command.split(' ').chain(["--json"]).collect();
            let result = run(binary.command(&arguments), b"");
            let lines = json_lines(&result.stdout);
            assert!(!lines.is_empty(), "{command}: {result:?}");
            lines.iter().for_each(|line| self.add_json(arguments[0], line));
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
        for request in requests {
            let response = ui.send(&request, "");
            self.0.insert(format!("dashboard {request} {}", response.split(' ').nth(1).unwrap()));
        }
    }
}

fn between<'a>(text: &'a str, start: &str, end: &[char]) -> Option<&'a str> {
    text.split_once(start)?.1.split(end).next()
}

const MESSAGES: &str = r#"{"event_type":"text","aggregate_type":"a","aggregate_id":"1","payload":"x","content_type":"text/plain"}
{"event_type":"bytes","payload_base64":"/w==","headers":{"name":"value"},"idempotency_key":"k"}
{"event_type":"delayed","id":"01890a5d-ac96-774b-bcce-b302099a8057","delay":"1h"}
"#;

const BLOCKED_MESSAGES: &str = r#"{"event_type":"blocker","aggregate_type":"b","aggregate_id":"1","delay":"1h"}
{"event_type":"blocked","aggregate_type":"b","aggregate_id":"1"}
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
    // The first release has neither.
    if interface.0.contains("flag posthaste explain --json") {
        interface.add_operations(&binary);
        interface.add_dashboard(&binary);
    }
    interface.0
}

/// A directory with the files that the recorded configurations name.
fn configuration_directory() -> Fixture {
    const SEED: &str = "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY";
    let fixture = Fixture::bare();
    fixture.file("database-url", "postgres://127.0.0.1:1/shop");
    fixture.file("destination-url", "null");
    fixture.file("secret", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    fixture.file("headers", "x-tenant: acme");
    fixture.file("nkey", SEED);
    let section = |name, text| format!("-----BEGIN {name}-----\n{text}\n------END {name}------\n");
    fixture.file("credentials", section("NATS USER JWT", "a.b.c") + &section("USER NKEY SEED", SEED));
    let certificate =
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=relay -keyout -";
    let mut openssl = Command::new("openssl");
    openssl.args(certificate.split(' '));
    fixture.file("client.pem", run(openssl, b"").succeeded());
    fixture
}

/// Checks that every key of a release's configuration files takes effect.
pub(super) fn check_configuration(path: &str, release: &str) {
    let fixture = configuration_directory();
    for text in recorded(release, "configurations.txt").split("\n---\n") {
        let file = fixture.file("posthaste.toml", text);
        let mut command = Binary { path, fixture: &fixture }.command(&["config", "check", "--config", &file]);
        command.env_remove("POSTHASTE_DATABASE_URL");
        let effective = run(command, b"").succeeded();
        for setting in text.lines() {
            let redacted = format!("{} = \"***\"", setting.split(' ').next().unwrap());
            let is_shown = |line: &str| line.starts_with(setting) || line.starts_with(&redacted);
            assert!(effective.lines().any(is_shown), "no {setting} in {effective}");
        }
    }
}

#[test]
fn released_flags_variables_fields_metrics_and_routes_exist() {
    let current = interface_of(CURRENT);
    for release in releases() {
        let released = recorded(&release, "interface.txt");
        let missing: Vec<_> = released.lines().filter(|entry| !current.contains(*entry)).collect();
        assert!(missing.is_empty(), "removed or changed since {release}: {missing:#?}");
    }
}

#[test]
fn released_configuration_keys_are_accepted() {
    releases().for_each(|release| check_configuration(CURRENT, &release));
}
