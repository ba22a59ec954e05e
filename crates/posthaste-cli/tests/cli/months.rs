//! The unit `M` means months, and causes a warning wherever a duration is read.

use crate::support::{Bed, json_lines, run};

const WARNING: &str = "means months, not minutes";

#[test]
fn every_source_of_a_duration_warns_once() {
    let bed = Bed::new();
    for (unit, expected) in [("M", 1), ("m", 0), ("months", 0)] {
        let time = format!("5{unit}");
        let config =
            |text: String| bed.run(&["config", "check", "--config", &bed.file("posthaste.toml", text)]);
        let mut variable = bed.command(&["config", "check"]);
        variable.env("POSTHASTE_RETAIN", &time);
        let setting = format!("destination.connect_timeout={time}");
        for ran in [
            bed.run(&["enqueue", "--event-type", "e", "--delay", &time]),
            bed.run_with_input(
                &["enqueue", "--ndjson", "-"],
                format!("{{\"event_type\":\"e\",\"delay\":\"{time}\"}}\n").repeat(3),
            ),
            bed.run(&["replay", "--since", &time, "--dry-run"]),
            bed.run(&["list", "--until", &format!("{time} ago")]),
            bed.run(&["purge", "--older-than", &time]),
            bed.run(&["config", "check", "--to", "http://127.0.0.1:1/", "--set", &setting]),
            bed.run(&[
                "config",
                "check",
                "--to",
                &format!("nats://127.0.0.1:1?subject=s&connect_timeout={time}"),
            ]),
            bed.run(&["status", "--database-url", &format!("mysql://127.0.0.1:1/shop?timeout={time}")]),
            run(variable, b""),
            config(format!("[relay]\nretain = \"{time}\"\n[log]\nformat = \"json\"\n")),
            config(format!("[destinations.a]\nto = \"null\"\nretry_cap = \"{time}\"\n")),
        ] {
            assert_eq!(ran.stderr.matches(WARNING).count(), expected, "{ran:?}");
        }
    }
}

#[test]
fn uppercase_m_means_months() {
    let bed = Bed::new();
    let shown = bed.show(&bed.enqueue_one(&["--event-type", "e", "--delay", "5M"]));
    let time = |field: &str| humantime::parse_rfc3339(shown[field].as_str().unwrap()).unwrap();
    assert_eq!(time("next_attempt_at").duration_since(time("enqueued_at")).unwrap().as_secs() / 86_400, 152);
}

#[test]
fn a_json_log_has_the_warning_as_json() {
    let ran = Bed::new().run(&["relay", "--drain", "--to", "null", "--retain", "5M", "--log-format", "json"]);
    let lines = json_lines(&ran.stderr);
    let warnings = lines.iter().filter(|line| line["message"].as_str().unwrap().contains(WARNING));
    assert_eq!(warnings.map(|line| &line["level"]).collect::<Vec<_>>(), ["WARN"]);
}
