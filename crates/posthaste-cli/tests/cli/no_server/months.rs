//! The unit `M` means months, and causes a warning wherever a duration is read.

use crate::support::{Fixture, json_lines, run};

const WARNING: &str = "means months, not minutes";

#[test]
fn every_source_of_a_duration_warns_once() {
    let fixture = Fixture::new();
    for (unit, expected) in [("M", 1), ("m", 0), ("months", 0)] {
        let time = format!("5{unit}");
        let config = |text: String| {
            fixture.run(&["config", "check", "--config", &fixture.file("posthaste.toml", text)])
        };
        let mut variable = fixture.command(&["config", "check"]);
        variable.env("POSTHASTE_RETAIN", &time);
        let setting = format!("destination.connect_timeout={time}");
        for result in [
            fixture.run(&["enqueue", "--event-type", "e", "--delay", &time]),
            fixture.run_with_input(
                &["enqueue", "--ndjson", "-"],
                format!("{{\"event_type\":\"e\",\"delay\":\"{time}\"}}\n").repeat(3),
            ),
            fixture.run(&["replay", "--since", &time, "--dry-run"]),
            fixture.run(&["list", "--until", &format!("{time} ago")]),
            fixture.run(&["purge", "--older-than", &time]),
            fixture.run(&["config", "check", "--to", "http://127.0.0.1:1/", "--set", &setting]),
            fixture.run(&[
                "config",
                "check",
                "--to",
                &format!("nats://127.0.0.1:1?subject=s&connect_timeout={time}"),
            ]),
            fixture.run(&["status", "--database-url", &format!("mysql://127.0.0.1:1/shop?timeout={time}")]),
            run(variable, b""),
            config(format!("[relay]\nretain = \"{time}\"\n[log]\nformat = \"json\"\n")),
            config(format!("[destinations.a]\nto = \"null\"\nretry_cap = \"{time}\"\n")),
        ] {
            assert_eq!(result.stderr.matches(WARNING).count(), expected, "{result:?}");
        }
    }
}

#[test]
fn uppercase_m_means_months() {
    let fixture = Fixture::new();
    let shown = fixture.show(&fixture.enqueue_one(&["--event-type", "e", "--delay", "5M"]));
    let time = |field: &str| humantime::parse_rfc3339(shown[field].as_str().unwrap()).unwrap();
    assert_eq!(time("next_attempt_at").duration_since(time("enqueued_at")).unwrap().as_secs() / 86_400, 152);
}

#[test]
fn a_json_log_has_the_warning_as_json() {
    let result =
        Fixture::new().run(&["relay", "--drain", "--to", "null", "--retain", "5M", "--log-format", "json"]);
    let lines = json_lines(&result.stderr);
    let warnings = lines.iter().filter(|line| line["message"].as_str().unwrap().contains(WARNING));
    assert_eq!(warnings.map(|line| &line["level"]).collect::<Vec<_>>(), ["WARN"]);
}
