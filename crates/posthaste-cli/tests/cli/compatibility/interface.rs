//! Released flags, variables, configuration keys, JSON fields, metrics and routes still exist.

use std::collections::BTreeSet;
use std::process::Stdio;

use serde_json::Value;

use super::{Binary, CURRENT, recorded};
use crate::http::Asked;
use crate::support::{Bed, json_lines, run};

/// What a binary offers, one entry per line of `released/interface.txt`.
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
        let mut relay = Asked::of(binary.start(&arguments, Stdio::piped()));
        for _ in 0..2 {
            self.add_json("relay", &serde_json::from_str(&relay.relay.line()).unwrap());
        }
        relay.until_metric("posthaste_settled_total", 2.0);
        relay.until_metric("posthaste_messages{state=\"waiting\"}", 1.0);
        let ready = Asked::until_there_is("readiness", || Some(relay.readiness()).filter(|it| it.0 == 200));
        self.add_json("readyz", &ready.1);
        self.add_metrics(&relay.get("/metrics").1);
        let routes =
            ["/", "/livez", "/readyz", "/metrics"].into_iter().filter(|route| relay.get(route).0 != 404);
        self.0.extend(routes.map(|route| format!("route {route}")));
        self.add_json("status", &serde_json::from_str(&binary.ok(&["status", "--json"])).unwrap());
    }
}

fn between<'a>(text: &'a str, start: &str, end: &[char]) -> Option<&'a str> {
    text.split_once(start)?.1.split(end).next()
}

const MESSAGES: &str = r#"{"event_type":"text","aggregate_type":"a","aggregate_id":"1","payload":"x","content_type":"text/plain"}
{"event_type":"bytes","payload_base64":"/w==","headers":{"name":"value"},"idempotency_key":"k"}
{"event_type":"delayed","id":"01890a5d-ac96-774b-bcce-b302099a8057","delay":"1h"}
"#;

pub(super) fn interface_of(path: &str) -> BTreeSet<String> {
    let mut interface = Interface::default();
    let binary = Binary { path, bed: &Bed::bare() };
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
    interface.0
}

/// Checks that every key of the recorded configuration files takes effect.
pub(super) fn check_configuration(path: &str) {
    let bed = Bed::bare();
    bed.file("database-url", "postgres://127.0.0.1:1/shop");
    bed.file("destination-url", "null");
    for text in recorded("configurations.txt").split("\n---\n") {
        let file = bed.file("posthaste.toml", text);
        let mut command = Binary { path, bed: &bed }.command(&["config", "check", "--config", &file]);
        command.env_remove("POSTHASTE_DATABASE_URL");
        let effective = run(command, b"").succeeded();
        for setting in text.lines() {
            assert!(effective.lines().any(|line| line.starts_with(setting)), "no {setting} in {effective}");
        }
    }
}

#[test]
fn released_flags_variables_fields_metrics_and_routes_exist() {
    let (released, current) = (recorded("interface.txt"), interface_of(CURRENT));
    let missing: Vec<_> = released.lines().filter(|entry| !current.contains(*entry)).collect();
    assert!(missing.is_empty(), "removed or changed since the release: {missing:#?}");
}

#[test]
fn released_configuration_keys_are_accepted() {
    check_configuration(CURRENT);
}
