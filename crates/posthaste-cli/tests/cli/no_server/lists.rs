//! Lists that were copied from the configuration file into a variable or an option.

use crate::support::{Fixture, RunResult, run};

const RABBITMQ: &str = "amqp://127.0.0.1:1?exchange=events";
const WEBHOOK: &str = "http://127.0.0.1:1";

fn with_variable(fixture: &Fixture, arguments: &[&str], name: &str, value: &str) -> RunResult {
    let mut command = fixture.command(arguments);
    command.env(name, value);
    run(command, b"")
}

/// Runs `config check` with a destination's setting in a variable, and then in `--set`.
fn check(to: &str, key: &str, value: &str) -> [RunResult; 2] {
    let fixture = Fixture::bare();
    let variable = format!("POSTHASTE_DESTINATION_{}", key.to_uppercase());
    [
        with_variable(&fixture, &["config", "check", "--to", to], &variable, value),
        fixture.run(&["config", "check", "--to", to, "--set", &format!("{key}={value}")]),
    ]
}

fn assert_read_as(to: &str, key: &str, value: &str, expected: &str) {
    for printed in check(to, key, value).map(RunResult::succeeded) {
        assert!(printed.contains(&format!("{key} = {expected} ")), "{value}: {printed}");
    }
}

#[test]
fn each_spelling_of_a_list_means_the_same() {
    for value in [
        "a.b,c.*",
        r#"["a.b", "c.*"]"#,
        r#" ["a.b", "c.*"]  # file"#,
        r#"'["a.b", "c.*"]'"#,
        r#""a.b", "c.*""#,
        r#"["a.b"],["c.*"]"#,
        "[\r\n  'a.b', # first\r\n  'c.*',\r\n]\r\n",
        "[a.b, c.*]",
        "[“a.b”, “c.*”]",
    ] {
        assert_read_as(RABBITMQ, "allow_unroutable", value, r#"["a.b", "c.*"]"#);
    }
}

#[test]
fn numbers_and_secrets_can_be_listed() {
    assert_read_as(WEBHOOK, "unavailable_statuses", "[404, 409]", r#"["404", "409"]"#);

    let secrets = ["abcd", "efgh"].map(|text| format!("whsec_{}", text.repeat(8)));
    assert_read_as(WEBHOOK, "secret", &format!("{secrets:?}"), r#""***""#);
}

#[test]
fn brackets_can_be_part_of_an_item_or_of_another_setting() {
    assert_read_as(
        RABBITMQ,
        "allow_unroutable",
        "[Order] Paid,list[int]",
        r#"["[Order] Paid", "list[int]"]"#,
    );
    assert_read_as(RABBITMQ, "allow_unroutable", "[Order*", r#"["[Order*"]"#);
    assert_read_as(RABBITMQ, "allow_unroutable", "a.b,*Paid]", r#"["a.b", "*Paid]"]"#);
    assert_read_as(RABBITMQ, "allow_unroutable", r#"["[Audit]"]"#, r#"["[Audit]"]"#);
    assert_read_as(RABBITMQ, "routing_key", "[a]", r#""[a]""#);
}

#[test]
fn a_malformed_list_is_refused_without_its_items() {
    for value in
        ["[s3cret,", "[s3cret.*,", r#"["s3cret" "b"]"#, r#""s3cret"]"#, r#"allow_unroutable = ["s3cret"]"#]
    {
        for result in check(RABBITMQ, "allow_unroutable", value) {
            result.failed_with(2, &["destination.allow_unroutable", "brackets"]);
            assert!(!result.stderr.contains("s3cret"), "{result:?}");
        }
    }
}

#[test]
fn a_list_in_a_url_or_around_routes_is_refused() {
    let fixture = Fixture::bare();
    let url = format!(r#"{RABBITMQ}&allow_unroutable=["a","b"]"#);
    fixture.run(&["config", "check", "--to", &url]).failed_with(2, &["allow_unroutable", "brackets"]);

    let arguments = ["config", "check", "--set=destinations.a.to=null"];
    with_variable(&fixture, &arguments, "POSTHASTE_ROUTE", r#"["order.*=a"]"#).failed_with(2, &["brackets"]);
}

#[test]
fn a_relay_serves_the_listed_outboxes_and_destinations() {
    let fixture = Fixture::new();
    for (name, value) in
        [("POSTHASTE_OUTBOXES", r#"["out*"]"#), ("POSTHASTE_SERVE", r#"["a"]"#), ("POSTHASTE_SERVE", "[]")]
    {
        let id = fixture.enqueue_one(&["--event-type", "e"]);
        let relay = ["relay", "--drain", "--set=destinations.a.to=stdout"];
        assert!(with_variable(&fixture, &relay, name, value).succeeded().contains(&id), "{name}={value}");
    }
}

#[test]
fn an_outbox_pattern_can_have_the_quotes_of_sql() {
    let fixture = Fixture::bare();
    for patterns in [r#""Shop-*".outbox"#, r#""Shop"."Outbox""#, "`shop-*`.outbox", r#""Outbox",other_*"#] {
        let arguments = ["config", "check", "--database-url", "postgres://app@127.0.0.1:1/shop"];
        with_variable(&fixture, &arguments, "POSTHASTE_OUTBOXES", patterns).succeeded();
    }
}

#[test]
fn a_route_can_match_event_types_that_begin_with_a_bracket() {
    for route in ["--route=[Order*=a", "--route=[Order*=[a]"] {
        Fixture::bare().run(&["config", "check", "--set=destinations.a.to=null", route]).succeeded();
    }
}
