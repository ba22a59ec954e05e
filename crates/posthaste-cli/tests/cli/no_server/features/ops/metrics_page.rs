//! Generates `docs/reference/metrics.md` from a relay's `/metrics`.

use posthaste_test_support::reference::{assert_current, code, code_list, prose, table};

use super::{Labels, labels, scrape};

const INTRODUCTION: &str = "\
# Metrics

A relay with `--http` serves these metrics at `/metrics`. [Running the relay](../relay.md#metrics) says which to watch.
A metric whose meaning begins with \"whether\" is 1 or 0. A relay with [many outboxes](../outboxes.md) adds the label `outbox`.";

/// The first metric of each section, and the section's introduction. A relay exports related metrics together.
const SECTIONS: [(&str, &str); 4] = [
    ("posthaste_published_total", "## A relay's work\n\nEach relay counts only its own work."),
    ("posthaste_ready", "## A relay's state\n\nEach relay reports what it sees itself."),
    (
        "posthaste_messages",
        "## State of the outbox\n\nThese statistics come from the database. Every relay reports them, so do not add them up.",
    ),
    ("posthaste_build_info", "## The program"),
];

/// The labels whose values depend on the deployment.
const OPEN_LABELS: [&str; 3] = ["destination", "event_type", "version"];

fn row(name: &str, help: &str, text: &str, known: &Labels) -> [String; 4] {
    let declaration = format!("# TYPE {name} ");
    let kind = text.lines().find_map(|line| line.strip_prefix(&declaration)).unwrap();

    let series = if kind == "histogram" { format!("{name}_count") } else { name.to_owned() };
    let labels = known.get(&series).cloned().unwrap_or_default();

    let mut sentences = vec![prose(help)];
    for (label, values) in labels.iter().filter(|(label, _)| !OPEN_LABELS.contains(&label.as_str())) {
        sentences.push(format!("Values of `{label}`: {}.", code_list(values)));
    }
    [code(name), kind.to_owned(), code_list(labels.keys()), sentences.join(" ")]
}

#[test]
fn the_reference_page_of_the_metrics_is_current() {
    let text = scrape();
    let known = labels(&text);
    let families: Vec<_> =
        text.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' ')).collect();
    let introduction = |name: &str| SECTIONS.iter().find(|(first, _)| *first == name).map(|(_, text)| *text);

    let mut blocks = vec![INTRODUCTION.to_owned()];
    for section in families.chunk_by(|_, (next, _)| introduction(next).is_none()) {
        let (first, _) = section[0];
        blocks.push(introduction(first).expect(first).to_owned());

        let rows = section.iter().map(|(name, help)| row(name, help, &text, &known));
        blocks.push(table(["Metric", "Type", "Labels", "Meaning"], rows));
    }
    assert_current("metrics.md", &blocks);
}
