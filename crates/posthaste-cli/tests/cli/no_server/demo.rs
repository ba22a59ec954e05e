//! `demo`.

use crate::support::{Fixture, RunResult, bare_command, json_lines, run};

fn demo(arguments: &[&str]) -> RunResult {
    run(bare_command(&[&["demo"], arguments].concat()), b"")
}

/// The number in the line that starts with `name`.
fn count_of(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.trim_start().strip_prefix(name));
    let line = line.unwrap_or_else(|| panic!("no line {name:?} in {text}"));
    line.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn every_guarantee_holds() {
    let text = demo(&["--messages", "400", "--keys", "20"]).succeeded();
    assert_eq!(count_of(&text, "committed"), 400);
    assert_eq!(count_of(&text, "published") + count_of(&text, "dead"), 400, "{text}");
    assert!(count_of(&text, "rolled back on purpose") > 0);
    for name in ["rolled back, but published", "lost", "duplicates", "order violations"] {
        assert_eq!(count_of(&text, name), 0, "{text}");
    }
    assert!(text.contains("msgs/s") && text.contains("p50") && text.contains("p99"), "{text}");
    assert!(!text.contains("BROKEN"));
}

#[test]
fn extreme_settings_work() {
    let text = demo(&["--messages", "1", "--keys", "1", "--fail", "0"]).succeeded();
    assert_eq!((count_of(&text, "committed"), count_of(&text, "retried")), (1, 0));
    let text = demo(&["--messages", "30", "--keys", "100", "--fail", "1"]).succeeded();
    assert_eq!((count_of(&text, "published"), count_of(&text, "dead")), (0, 30), "{text}");
}

#[test]
fn kept_dead_letters_can_be_redriven_with_the_printed_commands() {
    let fixture = Fixture::bare();
    let mut command = bare_command(&["demo", "--messages", "60", "--keys", "10", "--fail", "0.5", "--keep"]);
    command.env("TMPDIR", fixture.path(""));
    let text = run(command, b"").succeeded();
    let dead = count_of(&text, "dead");
    assert!(dead > 0, "{text}");
    let path = text.lines().find_map(|line| line.strip_prefix("database: ")).unwrap();
    let url = format!("sqlite:{path}");
    assert!(text.contains(&format!("posthaste --database-url '{url}' redrive --all")), "{text}");
    let other = |arguments: &[&str]| run(bare_command(&[&["--database-url", &url], arguments].concat()), b"");
    assert_eq!(other(&["redrive", "--all"]).succeeded(), format!("redriven {dead} messages\n"));
    assert_eq!(json_lines(&other(&["relay", "--to=stdout", "--drain", "-q"]).succeeded()).len() as u64, dead);
}

#[test]
fn temporary_files_are_removed() {
    let fixture = Fixture::bare();
    let mut command = bare_command(&["demo", "--messages", "20"]);
    command.env("TMPDIR", fixture.path(""));
    run(command, b"").succeeded();
    assert_eq!(std::fs::read_dir(fixture.path("")).unwrap().count(), 0);
}
