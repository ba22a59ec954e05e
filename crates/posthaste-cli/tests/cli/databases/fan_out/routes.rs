//! Routes that match a header, and routes that cannot match.

use super::Pair;
use crate::support::Fixture;

/// Checks that all three commands print these texts.
fn assert_warns(pair: &Pair, options: &str, texts: &[&str]) {
    for command in ["config check", "doctor", "relay --drain"] {
        let result = pair.fixture.run(&pair.arguments(&format!("{command}{options}")));
        let output = format!("{}{}", result.stdout, result.stderr).replace("\\\"", "\"");
        assert!(result.code == 0 && texts.iter().all(|text| output.contains(text)), "{command}: {result:?}");
    }
}

#[test]
fn two_equal_routes_are_advised_to_become_a_list() {
    let pair = Pair::new(Fixture::new());
    let second = format!("{}[[routes]]\nto = 'b'", pair.destination("b"));
    pair.route(&["a"], &format!("event_type = 'order.*'\n{second}\nevent_type = 'order.*'"));
    assert_warns(&pair, "", &["route 2 (to b) never applies", r#"to = ["a", "b"]"#]);
    pair.route(
        &["a"],
        &format!("event_type = 'order.*'\n{second}\nevent_type = 'order.paid'\nheader.region = 'eu'"),
    );
    assert_warns(&pair, "", &["route 2 (to b) never applies", "move it before route 1"]);
    pair.route(&["a"], &format!("header.region = 'eu'\n{second}"));
    assert_eq!(pair.fixture.run(&pair.arguments("config check")).stderr.matches("never applies").count(), 0);
}

#[test]
fn a_route_for_an_unknown_outbox_is_reported() {
    let pair = Pair::new(Fixture::new());
    pair.route(&["a"], &format!("outbox = 'tenant'\n{}[[routes]]\nto = 'b'", pair.destination("b")));
    assert_warns(&pair, " --outboxes out*", &["route 1 (to a)", "matches no outbox"]);
}

#[test]
fn a_route_that_lacks_the_destination_of_an_outbox_is_reported() {
    let pair = Pair::new(Fixture::new());
    let write = |first: &str, second: &str| {
        let destinations = ["a", "b", "to_other"].map(|name| pair.destination(name)).concat();
        let routes = format!("[[routes]]\nto = {first}\n[[routes]]\nto = {second}");
        pair.fixture.file("posthaste.toml", format!("{destinations}{routes}"));
    };
    let expected = ["route 1", "skipped for the outbox outbox", "no destination to_outbox"];
    write("['a', 'to_{outbox}']", "'b'");
    assert_warns(&pair, "", &expected);
    write("'to_{outbox}'", "['a', 'b']");
    pair.ok("migrate");
    assert_warns(&pair, "", &expected);
}

#[test]
fn a_header_selects_the_destinations() {
    let pair = Pair::new(Fixture::new());
    pair.route(&["a", "b"], "header.region = 'eu*'\nheader.tier = 'gold'\n[[routes]]\nto = 'a'");
    let printed = pair.ok("config check");
    assert!(
        printed.contains("header.region = \"eu*\"") && printed.contains(r#"to = ["a", "b"]"#),
        "{printed}"
    );
    pair.ok("migrate");
    for headers in [r#""Region":"eu-1","tier":"gold""#, r#""region":"eu""#, ""] {
        pair.fixture.enqueue(&format!(r#"{{"event_type":"e","headers":{{{headers}}}}}"#));
    }
    pair.ok("relay --drain");
    assert_eq!(pair.counts(), [3, 1]);
}

#[test]
fn invalid_lists_and_headers_are_refused() {
    let fixture = Fixture::new();
    for (route, expected) in [
        ("to = []", "route 1"),
        ("to = ['rabbit', 'rabit']", "the nearest destination is rabbit"),
        ("to = ['rabbit', 7]", "7, which is not a destination"),
        ("to = 'rabbit'\nheader = 'eu'", "header"),
    ] {
        let file = fixture
            .file("posthaste.toml", format!("[destinations.rabbit]\nto = 'null'\n[[routes]]\n{route}"));
        fixture.run(&["config", "check", "--config", &file]).failed_with(2, &[expected]);
    }
}
