//! Settings that would silently misroute messages, and `config check` output used as a configuration.

use crate::support::{Fixture, bare_command, on_terminal, run};

const NO_DESTINATION: &str = "no destination is set";
const DESTINATIONS: &str = "[destinations.a]\nto = 'null'\n[destinations.b]\nto = 'null'\n";

#[test]
fn a_relay_without_a_destination_takes_no_message() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e", "--payload", "s3cret"]);
    let checked = fixture.run(&["config", "check"]);
    assert!(checked.stderr.contains(NO_DESTINATION), "{checked:?}");
    let printed = fixture.file("printed.toml", checked.succeeded());
    let packaged = concat!(env!("CARGO_MANIFEST_DIR"), "/../../posthaste.toml");

    for options in [&[][..], &["--to", ""], &["--config", &printed], &["--config", packaged]] {
        let arguments = [&["relay", "--drain"], options].concat();
        fixture.run(&arguments).failed_with(2, &[NO_DESTINATION, "POSTHASTE_TO"]);
    }

    let mut container = fixture.command(&["relay", "--drain"]);
    container.env("POSTHASTE_TO", "").env("POSTHASTE_LOG_FORMAT", "json");
    let logged = run(container, b"");
    assert_eq!((logged.code, logged.stdout.as_str()), (2, ""));
    assert!(logged.stderr.contains(NO_DESTINATION) && logged.stderr.contains("POSTHASTE_TO"), "{logged:?}");

    assert_eq!(on_terminal(&fixture, &["relay", "--drain"], "y\n").code, 2);
    assert_eq!(fixture.status()["ready"], 1);
}

#[test]
fn stdout_can_be_chosen_in_any_source() {
    let fixture = Fixture::new();
    for arguments in [
        ["--config", &fixture.file("explicit.toml", "[relay]\nto = 'stdout'\n")],
        ["--to", "stdout"],
        ["--to-file", &fixture.file("to", "stdout")],
        ["--set", "destinations.a.to=stdout"],
    ] {
        fixture.enqueue_one(&["--event-type", "e"]);
        assert_eq!(fixture.ok(&[["relay", "--drain"], arguments].concat()).lines().count(), 1);
    }
}

#[test]
fn unknown_served_destinations_and_named_routes_are_refused() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    let routes = format!("{DESTINATIONS}[routes.a]\nevent_type = 'e'\nto = 'a'\n[routes.b]\nto = 'b'\n");
    let routes = fixture.file("routes.toml", routes);
    for command in [["relay", "--drain"], ["config", "check"]] {
        fixture
            .run(&[command, ["--to", "null"], ["--serve", "x"]].concat())
            .failed_with(2, &["relay.serve names x"]);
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
