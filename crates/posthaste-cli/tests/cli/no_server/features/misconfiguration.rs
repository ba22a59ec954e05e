//! Settings that would silently misroute messages, and `config check` output used as a configuration.

use crate::support::{Fixture, bare_command, on_terminal, run};

const WARNING: &str = "no destination is set";
const DESTINATIONS: &str = "[destinations.a]\nto = 'null'\n[destinations.b]\nto = 'null'\n";

#[test]
fn a_relay_without_a_destination_asks_on_a_terminal() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    for (answer, code, published) in [("\n", 1, 0), ("no\n", 1, 0), ("\x04", 1, 0), ("Y\n", 0, 1)] {
        let result = on_terminal(&fixture, &["relay", "--drain", "--quiet"], answer);
        assert!(result.stderr.contains(WARNING), "{result:?}");
        assert_eq!((result.code, result.stdout.lines().count()), (code, published), "{result:?}");
        assert_eq!(fixture.status()["ready"], 1 - published);
    }
    let explicit = on_terminal(&fixture, &["relay", "--drain", "--quiet", "--to", "stdout"], "no\n");
    assert_eq!((explicit.code, explicit.stderr.as_str()), (0, ""));
}

#[test]
fn a_relay_without_a_destination_warns_in_a_script() {
    let fixture = Fixture::new();
    let printed = fixture.file("printed.toml", fixture.ok(&["config", "check"]));
    let explicit = fixture.file("explicit.toml", "[relay]\nto = 'stdout'\n");
    for (arguments, warns) in [
        (["--log-format", "text"], true),
        (["--config", &printed], true),
        (["--config", &explicit], false),
        (["--to", "stdout"], false),
        (["--to-file", &fixture.file("to", "stdout")], false),
        (["--set", "destinations.a.to=stdout"], false),
    ] {
        fixture.enqueue_one(&["--event-type", "e"]);
        let result = fixture.run(&[["relay", "--drain"], arguments].concat());
        assert_eq!(result.stderr.contains(WARNING), warns, "{arguments:?}: {result:?}");
        assert_eq!(result.succeeded().lines().count(), 1);
    }
}

#[test]
fn unknown_served_destinations_and_named_routes_are_refused() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    let routes = format!("{DESTINATIONS}[routes.a]\nevent_type = 'e'\nto = 'a'\n[routes.b]\nto = 'b'\n");
    let routes = fixture.file("routes.toml", routes);
    for command in [["relay", "--drain"], ["config", "check"]] {
        fixture.run(&[command, ["--serve", "x"]].concat()).failed_with(2, &["relay.serve names x"]);
        fixture.run(&[command, ["--config", &routes]].concat()).failed_with(2, &["line 5", "[[routes]]"]);
    }
    assert_eq!(fixture.status()["ready"], 1);
    for serve in ["default", ""] {
        fixture.ok(&["config", "check", "--serve", serve]);
    }
}

#[test]
fn the_printed_configuration_means_the_same_when_read_back() {
    let fixture = Fixture::bare();
    let several =
        fixture.file("several.toml", format!("{DESTINATIONS}[[routes]]\nto = 'a'\n[[routes]]\nto = 'b'\n"));
    let values = |text: &str| text.lines().map(|line| line.split('#').next().unwrap()).collect::<String>();
    for (arguments, expected) in [
        (["--name", "007"], "name = \"007\""),
        (["--name", "7"], "name = \"7\""),
        (["--name", "99999999999999999999"], "name = \"99999999999999999999\""),
        (["--max-attempts", "007"], "\nmax_attempts = 7 "),
        (["--to-file", &fixture.file("to", "null")], "\nto_file = "),
        (["--database-url-file", &fixture.file("url", fixture.url())], "\nurl_file = "),
        (["--config", &several], "[[routes]]"),
    ] {
        let printed = fixture.ok(&[["config", "check"], arguments].concat());
        assert!(printed.contains(expected), "{printed}");
        let again = bare_command(&["config", "check", "--config", &fixture.file("again.toml", &printed)]);
        assert_eq!(values(&run(again, b"").succeeded()), values(&printed));
    }
}
