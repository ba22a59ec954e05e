//! `posthaste.toml`, `config check`, and the precedence of file, environment and command line.

mod retries;
mod route;

use std::process::Command;

use crate::support::{Fixture, RunResult, run};

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../posthaste.toml");

fn check(fixture: &Fixture, file: &str, change: impl FnOnce(&mut Command)) -> RunResult {
    let mut command = fixture.command(&["config", "check", "--config", file]);
    command.env_remove("POSTHASTE_DATABASE_URL");
    change(&mut command);
    run(command, b"")
}

/// The lines that set a key, without their comments.
fn settings(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|line| !line.starts_with('#') && line.contains(" = "));
    lines.map(|line| line.split("  #").next().unwrap().to_owned()).collect()
}

#[test]
fn the_sample_lists_every_key_with_its_default() {
    let fixture = Fixture::bare();
    let sample = std::fs::read_to_string(SAMPLE).unwrap();
    // The sample sets only defaults, except for the database URL, which has none.
    let set = settings(&check(&fixture, SAMPLE, |_| {}).succeeded());
    let mut defaults = settings(
        &check(&fixture, &fixture.file("empty.toml", ""), |command| {
            command.env("POSTHASTE_DATABASE_URL", "sqlite:outbox.db");
        })
        .succeeded(),
    );
    defaults.retain(|line| !line.starts_with("name = "));
    assert_eq!(set, defaults);
    assert_eq!(settings(&sample), set);
}

#[test]
fn the_command_line_overrides_the_environment_which_overrides_the_file() {
    let fixture = Fixture::bare();
    let file = fixture.file("posthaste.toml", "[database]\nurl = \"sqlite:a.db\"\n[relay]\nlease = \"21s\"\nretry_base = \"22s\"\nmax_attempts = 23\n[log]\nformat = \"json\"\n");
    let printed = check(&fixture, &file, |command| {
        command.env("POSTHASTE_LEASE", "31s").env("POSTHASTE_RETRY_BASE", "32s").args(["--lease", "41s"]);
    })
    .succeeded();
    for line in [
        "lease = \"41s\"  # command line",
        "retry_base = \"32s\"  # environment",
        "max_attempts = 23  # file",
        "format = \"json\"  # file",
        "retry_cap = \"5m\"  # default",
        "url = \"sqlite:a.db\"  # file",
    ] {
        assert!(printed.lines().any(|printed| printed == line), "no {line} in {printed}");
    }
    // The output is itself a valid configuration.
    let again = check(&fixture, &fixture.file("again.toml", &printed), |_| {}).succeeded();
    assert_eq!(settings(&again), settings(&printed));
}

#[test]
fn no_secret_is_printed() {
    let fixture = Fixture::bare();
    let database = fixture.file("database", "postgres://ann:s3cret@host/db\n");
    let to = "amqp://bob:s3cret@rabbit/?exchange=events";
    let text = format!(
        "[database]\nurl_file = {database:?}\nlisten_url = \"postgres://ann:s3cret@host/db\"\n[relay]\nto = \"{to}\"\n"
    );
    let file = fixture.file("posthaste.toml", text);
    let result = check(&fixture, &file, |_| {});
    assert!(!result.stderr.contains("s3cret"), "{}", result.stderr);
    let printed = result.succeeded();
    assert!(!printed.contains("s3cret"), "{printed}");
    assert!(printed.contains("to = \"amqp://bob:***@rabbit/?exchange=events\"  # file"), "{printed}");
    assert!(printed.contains("url_file = "), "{printed}");
}

#[test]
fn errors_name_their_location_and_change_nothing() {
    let fixture = Fixture::new();
    let cases = [
        ("[relay]\nmax_atempts = 3\n", "posthaste.toml, line 2, column 1: there is no key relay.max_atempts"),
        ("[relay]\nmax_atempts = 3\n", "hint: the nearest key is relay.max_attempts"),
        ("[relay]\nlease = \"soon\"\n", "line 2, column 9: relay.lease: is not a duration"),
        ("[relay]\nto = 'null'\nretry_base = \"10m\"\n", "the backoff cap is below the base delay"),
        ("[relay]\nto = \"rabbit\"\n", "--to names no destination"),
        ("[relay]\nto = \"amqp://ann:s3cret@h/?exchange=x&channels=65\"\n", "channels must be 1 to 64"),
        ("[database]\nno_listen = true\n[relay]\nto = 'null'", "--no-listen is for PostgreSQL"),
        ("[database]\ntable = \"\"\n[relay]\nto = 'null'", "table"),
        ("[relay]\nto_file = \"/nowhere/to\"\n", "relay.to_file: /nowhere/to cannot be read"),
        ("[relay]\nlease = \n", "line 2"),
    ];
    for (text, expected) in cases {
        let file = fixture.file("posthaste.toml", text);
        for command in [&["config", "check"][..], &["relay", "--drain"]] {
            let result = fixture.run(&[command, &["--config", &file]].concat());
            result.failed_with(2, &[expected]);
            assert!(!result.stderr.contains("s3cret"), "{}", result.stderr);
        }
    }
    fixture.run(&["status", "--config", "nowhere.toml"]).failed_with(2, &["nowhere.toml cannot be read"]);
}

#[test]
fn an_unknown_variable_is_refused_with_the_nearest_name() {
    let fixture = Fixture::new();
    let file = fixture.file("posthaste.toml", "[destinations.rabbit]\nto = \"null\"\n");
    let with = |arguments: &[&str], name: &str| {
        let mut command = fixture.command(arguments);
        command.env(name, "s3cret");
        run(command, b"")
    };
    let relay = ["relay", "--drain", "--config", &file];
    for (name, nearest) in [
        ("POSTHASTE_MAX_ATEMPTS", "the nearest variable is POSTHASTE_MAX_ATTEMPTS"),
        (
            "POSTHASTE_DESTINATION_RABBIT_EXCHAGNE",
            "the nearest variable is POSTHASTE_DESTINATION_RABBIT_EXCHANGE",
        ),
        ("POSTHASTE_DESTINATION_RABIT_TO", "the nearest variable is POSTHASTE_DESTINATION_RABBIT_TO"),
    ] {
        for command in [&relay[..], &["config", "check", "--config", &file]] {
            let result = with(command, name);
            result.failed_with(2, &[&format!("there is no variable {name}\n"), nearest]);
            assert!(!result.stderr.contains("s3cret"), "{}", result.stderr);
        }
    }
    let destination = "POSTHASTE_DESTINATION_RABBIT_EXCHANGE";
    with(&["relay", "--drain"], destination).failed_with(2, &["there are no destinations"]);
    with(&["status"], "POSTHASTE_TABEL").failed_with(2, &["the nearest variable is POSTHASTE_TABLE"]);
    // Variables meant for another command, for Kubernetes or for tests are ignored.
    with(&["status"], destination).succeeded();
    for name in [
        "POSTHASTE_BENCH_TO",
        "POSTHASTE_SERVICE_HOST",
        "POSTHASTE_RELAY_SERVICE_PORT_HTTP",
        "POSTHASTE_PORT",
        "POSTHASTE_PORT_9186_TCP_ADDR",
        "POSTHASTE_TEST_POSTGRES",
        "POSTHASTE_SEEDS",
    ] {
        with(&relay, name).succeeded();
    }
}

#[test]
fn every_command_takes_its_database_from_the_file() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    let secret = fixture.file("database-url", format!("{}\n", fixture.url()));
    let file = fixture
        .file("posthaste.toml", format!("[database]\nurl_file = {secret:?}\n[relay]\nretain = \"delete\"\n"));
    let with_file = |arguments: &[&str]| {
        let mut command = fixture.command(arguments);
        command.env_remove("POSTHASTE_DATABASE_URL").env("POSTHASTE_CONFIG", &file);
        run(command, b"").succeeded()
    };
    assert!(with_file(&["status"]).contains("ready"));
    assert_eq!(with_file(&["relay", "--to=stdout", "--drain", "-q"]).lines().count(), 1);
    assert!(fixture.list(&[]).is_empty(), "the file's retention applies");
}

#[test]
fn a_secret_overrides_its_file_only_from_a_higher_layer() {
    let fixture = Fixture::new();
    let file = fixture.file("posthaste.toml", "[database]\nurl_file = \"/nowhere\"\n");
    // POSTHASTE_DATABASE_URL is set, so the missing file is not read.
    fixture.ok(&["status", "--config", &file]);
    let mut command = fixture.command(&["status"]);
    command.env("POSTHASTE_DATABASE_URL_FILE", "/nowhere");
    run(command, b"").failed_with(2, &["database.url and database.url_file are both given (environment)"]);
    let empty = fixture.file("empty", "\n");
    fixture.run(&["status", "--database-url-file", &empty]).failed_with(2, &["is empty"]);
}

#[test]
fn no_distant_name_is_suggested() {
    let fixture = Fixture::new();
    fixture.drain();
    let routes = "[destinations.rabbit]\nto = \"null\"\n[[routes]]\n";
    let check = |text: &str, options: &[&str]| {
        fixture
            .run(&[&["config", "check", "--config", &fixture.file("posthaste.toml", text)], options].concat())
    };
    let mut variable = fixture.command(&["status"]);
    variable.env("POSTHASTE_BANANA", "1");
    for result in [
        check("[relay]\nbanana = 1\n", &[]),
        check("[destinations.a]\nto = \"null\"\nbanana = 1\n", &[]),
        check(&format!("{routes}to = \"banana\"\n"), &[]),
        check(&format!("{routes}to = \"rabbit\"\nbanana = \"x\"\n"), &[]),
        check(&format!("{routes}to = \"rabbit\"\n"), &["--serve", "banana"]),
        fixture.run(&["pause", "banana"]),
        run(variable, b""),
    ] {
        result.failed_with(2, &[]);
        assert!(result.stderr.to_lowercase().contains("banana"), "{result:?}");
        assert!(!result.stderr.contains("nearest") && !result.stderr.contains("closest"), "{result:?}");
    }
}

#[test]
fn a_printed_configuration_sets_the_linger_only_if_it_was_set() {
    let fixture = Fixture::bare();
    for (setting, line) in [
        ("", "# settle_linger = \"2ms\"  # default"),
        ("settle_linger = \"2ms\"", "settle_linger = \"2ms\"  # file"),
    ] {
        let file = fixture
            .file("posthaste.toml", format!("[database]\nurl = \"sqlite:a.db\"\n[relay]\n{setting}\n"));
        let printed = check(&fixture, &file, |_| {}).succeeded();
        assert!(printed.lines().any(|printed| printed == line), "no {line} in {printed}");
    }
}

/// Work for every combination of an outbox, a destination and a route would outlast the test's watchdog.
#[test]
fn a_thousand_tenants_are_checked_with_their_routes_and_variables() {
    let tenant = |number| {
        format!(
            "[outboxes.t{number}]\ntable = 't{number}'\n[destinations.d{number}]\nto = 'null'\n\
             [[routes]]\noutbox = 't{number}'\nto = 'd{number}'\n"
        )
    };
    let tenants: String = (0..1000).map(tenant).collect();
    let fixture = Fixture::bare();
    let text = format!(
        "[database]\nurl = 'sqlite:outbox.db'\n[[routes]]\noutbox = 't99?'\nto = 'd0'\n{tenants}\
         [[routes]]\noutbox = 't1000'\nto = 'd0'"
    );
    let result = check(&fixture, &fixture.file("tenants.toml", text), |command| {
        command.env("POSTHASTE_DESTINATION_D999_RATE_LIMIT", "7");
    });

    assert_eq!(result.stderr.matches("never applies, because route 1 ").count(), 10, "{}", result.stderr);
    assert_eq!(result.stderr.matches("matches no outbox").count(), 1, "{}", result.stderr);
    assert_eq!(result.succeeded().matches("rate_limit = 7  # environment").count(), 1);
}

#[test]
fn the_table_of_every_outbox_in_a_database_is_checked() {
    let fixture = Fixture::bare();
    for (url, table) in [("postgres://u@127.0.0.1/d", "a.b.c"), ("mysql://u@127.0.0.1/d", "a.b.c")] {
        let text = format!(
            "[database]\nurl = '{url}'\n[outboxes.a]\ntable = 'd.a'\n[outboxes.b]\ntable = '{table}'"
        );
        check(&fixture, &fixture.file("two.toml", text), |_| {}).failed_with(2, &["outboxes.b"]);
    }
}
