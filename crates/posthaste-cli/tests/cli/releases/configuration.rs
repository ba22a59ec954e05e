//! Released configuration keys still take effect.

use std::process::Command;

use posthaste_test_macros::tier;
use posthaste_test_support::Receiver;

use super::{Binary, CURRENT, has_init, recorded, releases};
use crate::support::{Fixture, run};

/// A directory with the files that the recorded configurations name.
fn configuration_directory() -> Fixture {
    const SEED: &str = "SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY";
    let fixture = Fixture::bare();
    fixture.file("database-url", "postgres://127.0.0.1:1/shop");
    fixture.file("destination-url", "null");
    fixture.file("proxy-url", "http://127.0.0.1:2");
    fixture.file("secret", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    fixture.file("headers", "x-tenant: acme");
    fixture.file("nkey", SEED);
    let section = |name, text| format!("-----BEGIN {name}-----\n{text}\n------END {name}------\n");
    fixture.file("credentials", section("NATS USER JWT", "a.b.c") + &section("USER NKEY SEED", SEED));
    let certificate =
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=relay -keyout -";
    let mut openssl = Command::new("openssl");
    openssl.args(certificate.split(' '));
    fixture.file("client.pem", run(openssl, b"").succeeded());
    fixture
}

/// Whether a configuration has a destination that the default build lacks.
fn is_optional(configuration: &str) -> bool {
    ["kafka", "pubsub", "sns", "sqs"]
        .iter()
        .any(|scheme| configuration.contains(&format!("to = \"{scheme}://")))
}

/// Checks that every key of a release's selected configuration files takes effect.
pub(super) fn check_configuration(path: &str, release: &str, is_selected: fn(&str) -> bool) {
    let fixture = configuration_directory();
    for text in recorded(release, "configurations.txt").split("\n---\n").filter(|text| is_selected(text)) {
        let file = fixture.file("posthaste.toml", text);
        let mut command = Binary { path, fixture: &fixture }.command(&["config", "check", "--config", &file]);
        command.env_remove("POSTHASTE_DATABASE_URL").env("AWS_EC2_METADATA_DISABLED", "true");
        let effective = run(command, b"").succeeded();
        for setting in text.lines() {
            let redacted = format!("{} = \"***\"", setting.split(' ').next().unwrap());
            let is_shown = |line: &str| line.starts_with(setting) || line.starts_with(&redacted);
            assert!(effective.lines().any(is_shown), "no {setting} in {effective}");
        }
    }
}

#[tier(features)]
#[test]
fn released_configuration_keys_are_accepted() {
    releases().for_each(|release| check_configuration(CURRENT, release, |text| !is_optional(text)));
}

#[cfg(feature = "full")]
#[tier(features)]
#[test]
fn released_keys_of_optional_destinations_are_accepted() {
    releases().for_each(|release| check_configuration(CURRENT, release, is_optional));
}

#[test]
fn the_file_from_a_released_init_installs_signs_and_parks() {
    for release in releases().filter(|release| has_init(release)) {
        let fixture = configuration_directory();
        let binary = Binary { path: CURRENT, fixture: &fixture };
        let receiver = Receiver::new();
        let text = recorded(release, "init.toml")
            .replace("http://127.0.0.1:1/events", &receiver.url("/"))
            .replace("posthaste-secrets/webhook-secret", "secret");
        let config = format!("--config={}", fixture.file("init.toml", text));

        assert!(binary.ok(&["migrate", &config]).contains("added history"));
        let checked = binary.ok(&["config", "check", &config]);
        assert!(
            checked.contains("retry_period = \"24h\"") && checked.contains("Its key is parked"),
            "{checked}"
        );

        fixture.enqueue_one(&["--event-type", "a", "--payload", "1"]);
        binary.ok(&["relay", "--drain", &config]);
        assert!(receiver.requests()[0].headers.contains_key("webhook-signature"));
    }
}
