//! Parsing and redacting destination URLs.

use std::time::Duration;

use posthaste_connect::{Endpoint, Parameters, TlsOptions, redact_url};

#[test]
fn settings_override_the_url() {
    let mut settings = Parameters::default();
    for (name, value) in [("topic", "new"), ("token", "given"), ("key_file", "client.key")] {
        settings.push(name, value);
    }
    let url = "KAFKA://ann:a@b@one,[::1]:2/x?topic=old&token_file=missing&key={id}&wait=5&typo=1";
    let Endpoint { scheme, hosts, path, mut parameters, .. } = Endpoint::parse(url, settings).unwrap();
    assert_eq!([scheme, hosts[0].address(1), hosts[1].address(1), path], ["kafka", "one:1", "[::1]:2", "x"]);
    let values = ["user", "password", "topic", "key"].map(|name| parameters.take(name).unwrap());
    assert_eq!(values, ["ann", "a@b", "new", "{id}"]);
    assert_eq!(parameters.take_secret("token").unwrap().unwrap().expose(), "given");
    assert_eq!(parameters.take_duration("wait").unwrap(), Some(Duration::from_secs(5)));
    assert!(TlsOptions::take_from(&mut parameters, false).unwrap_err().to_string().contains("key_file"));
    assert!(parameters.deny_unknown("the manual").unwrap_err().to_string().contains("typo"));
}

#[test]
fn tokens_are_redacted_wherever_a_url_carries_them() {
    for form in [
        "nats://SECRET@host:4222?subject=a",
        "nats://ann:SECRET@host",
        "nats://host?token=SECRET&subject=a",
        "redis://:SECRET@host/0",
        "rediss://SECRET@host",
        "kafka://host?key={id}&sasl.password=SECRET&ssl.key.pem=SECRET",
        "https://SECRET@host/users/@me/hook",
        "https://host:8443/@me/SECRET/{event_type}",
        "HTTP://host?code=SECRET&SECRET",
    ] {
        assert_eq!(
            redact_url(&form.replace("SECRET", "T0kenT0kenT0kenT0ken")),
            form.replace("SECRET", "***")
        );
    }
    assert_eq!(redact_url("https://token:x@host/"), "https://***@host/");
    assert_eq!(redact_url("https://ann:a/b@host/"), "https://***@host/");
}
