//! Generates `docs/reference/alerts.md` from the alerting rules.

use posthaste_test_support::reference::{assert_current, code, table};
use yaml_rust2::Yaml;

use super::yaml;

const INTRODUCTION: &str = "\
# Alerts

These are the rules of [alerts.yaml](../../ops/prometheus/alerts.yaml), which has their expressions. An alert fires when its
condition has held for the time under \"After\". Each name links to its section of the runbook.
[Monitoring](../../ops/README.md#monitoring) explains how to install and route them.";

const SEVERITIES: [&str; 3] = ["critical", "warning", "info"];

/// The start of a summary, which names the outbox.
const OUTBOX_PREFIX: &str = "{{ or $labels.outbox $labels.job }}: ";

/// An annotation without its optional parts, and with a placeholder for each label.
fn without_templates(annotation: &Yaml) -> String {
    let mut text = String::new();
    let mut rest = annotation.as_str().unwrap().trim_start_matches(OUTBOX_PREFIX);
    while let Some((literal, action)) = rest.split_once("{{") {
        text.push_str(literal);
        if let Some(label) = action.strip_prefix(" $labels.") {
            let (name, after) = label.split_once(" }}").unwrap();
            text.push_str(&name.to_uppercase());
            rest = after;
        } else {
            if action.starts_with("- range ") {
                text.push_str("INSTANCE");
            }
            (_, rest) = action.split_once("{{ end }}").expect(action);
        }
    }
    text + rest
}

fn row(rule: &Yaml) -> [String; 4] {
    let annotations = &rule["annotations"];
    let runbook = annotations["runbook_url"].as_str().unwrap().replace("docs/", "../");
    let summary = without_templates(&annotations["summary"]);
    [
        format!("[{}]({runbook})", code(rule["alert"].as_str().unwrap())),
        severity(rule).to_owned(),
        rule["for"].as_str().unwrap_or("0s").to_owned(),
        format!("{summary}. {}", without_templates(&annotations["description"])),
    ]
}

fn severity(rule: &Yaml) -> &str {
    rule["labels"]["severity"].as_str().unwrap()
}

#[test]
fn the_reference_page_of_the_alerts_is_current() {
    let file = yaml("ops/prometheus/alerts.yaml");
    let rules = file[0]["groups"].as_vec().unwrap().iter().flat_map(|group| group["rules"].as_vec().unwrap());
    let mut alerts: Vec<_> = rules.filter(|rule| rule["alert"].as_str().is_some()).collect();
    alerts.sort_by_key(|rule| SEVERITIES.iter().position(|known| *known == severity(rule)).unwrap());

    let overview = table(["Alert", "Severity", "After", "Meaning"], alerts.into_iter().map(row));
    assert_current("alerts.md", &[INTRODUCTION.to_owned(), overview]);
}
