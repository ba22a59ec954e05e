//! Settings that would silently misroute messages, and `config check` output used as a configuration.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use crate::rabbitmq::broker;
use crate::support::{Fixture, RunResult, Watchdog, bare_command, run};

const WARNING: &str = "no destination is set";
const DESTINATIONS: &str = "[destinations.a]\nto = 'null'\n[destinations.b]\nto = 'null'\n";

/// Runs a command with stdin and stderr on a terminal, and types `answer` if it asks a question.
pub(crate) fn on_terminal(fixture: &Fixture, arguments: &[&str], answer: &str) -> RunResult {
    let mut controller = File::from(openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap());
    grantpt(&controller).unwrap();
    unlockpt(&controller).unwrap();
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let terminal = rustix::fs::open(ptsname(&controller, Vec::new()).unwrap(), flags, Mode::empty()).unwrap();
    let stdin = terminal.try_clone().unwrap();
    let child =
        fixture.command(arguments).stdin(stdin).stderr(terminal).stdout(Stdio::piped()).spawn().unwrap();
    let _watchdog = Watchdog::new(&child);
    let mut shown = Vec::new();
    // The read fails once the command has exited.
    if BufReader::new(&controller).read_until(b'?', &mut shown).is_ok() && shown.ends_with(b"?") {
        controller.write_all(answer.as_bytes()).unwrap();
    }
    RunResult {
        stderr: String::from_utf8(shown).unwrap(),
        ..RunResult::new(child.wait_with_output().unwrap())
    }
}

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

#[test]
fn rabbitmq_unroutable_messages_cost_attempts_only_with_an_explicit_limit_or_no_grace() {
    let files = Fixture::bare();
    let to = format!("{}/?routing_key=nobody.{}", broker(), posthaste::MessageId::generate());
    let (named, no_grace) = (format!("destinations.r.to={to}"), format!("{to}&unroutable_grace=0"));
    let printed = files.file("printed.toml", files.ok(&["config", "check"]));
    let limited = files.file("limited.toml", "[relay]\nmax_attempts = 5\n");
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../posthaste.toml");
    let cases: [(&[&str], _, _); 11] = [
        (&["--to", &to], None, false),
        (&["--to", &to, "--config", &printed], None, false),
        (&["--to", &to, "--config", sample], None, false),
        (&["--set", &named, "--set", "destinations.r.retry_base=2s"], None, false),
        (&["--to", &to, "--max-attempts", "5"], None, true),
        (&["--to", &to], Some(("POSTHASTE_MAX_ATTEMPTS", "5")), true),
        (&["--to", &to, "--config", &limited], None, true),
        (&["--set", &named, "--set", "destinations.r.max_attempts=5"], None, true),
        (&["--set", &named, "--set", "destinations.r.retry_base=2s", "--config", &limited], None, true),
        (&["--set", &named, "--set", "destinations.r.unroutable_grace=0s"], None, true),
        (&["--to", &no_grace], None, true),
    ];
    for (arguments, variable, is_counted) in cases {
        let fixture = Fixture::new();
        let id = fixture.enqueue_one(&["--event-type", "e"]);
        let mut command = fixture.command(&[&["relay", "--drain"], arguments].concat());
        command.envs(variable);
        run(command, b"").succeeded();
        let message = fixture.show(&id);
        assert_eq!(message["last_error"], "unroutable", "{arguments:?}");
        assert_eq!(message["attempts"] != 0, is_counted, "{arguments:?}");
    }
}
