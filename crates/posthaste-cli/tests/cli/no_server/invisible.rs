//! Characters that hide or reorder text reach neither stdout nor stderr.

use crate::support::{Fixture, json_lines};

const INVISIBLE: &str = "\u{202e}\u{2066}\u{61c}\u{200b}\u{feff}\u{2028}\u{2029}\u{9b}\u{7f}\u{e0041}";

#[test]
fn every_command_escapes_invisible_characters_and_json_keeps_its_values() {
    let fixture = Fixture::new();
    let text = format!("a{INVISIBLE}z");
    let (key, header) = (format!("t/{text}"), format!("{text}={text}"));
    let message = ["--event-type", &text, "--aggregate", &key, "--header", &header, "--payload", &text];
    let id = fixture.enqueue_one(&[&message[..], &["--delay", "1h", "--idempotency-key", &text]].concat());
    fixture.enqueue_one(&message);
    let escaped = |arguments: &[&str]| {
        let result = fixture.run(arguments);
        let printed = format!("{}{}", result.stdout, result.stderr);
        assert!(!printed.contains(|it| INVISIBLE.contains(it)), "{arguments:?}: {printed:?}");
        assert!(printed.to_lowercase().contains("202e"), "{arguments:?}: {printed}");
        result
    };
    for arguments in
        [&["list"][..], &["show", &id], &["explain"], &["explain", &id], &["explain", "--aggregate", &key]]
    {
        escaped(arguments).succeeded();
        assert!(!json_lines(&escaped(&[arguments, &["--json"]].concat()).succeeded()).is_empty());
    }
    assert_eq!(fixture.show(&id)["payload"], text);
    escaped(&["config", "check", "--name", &text]).succeeded();
    for arguments in
        [&["list", "--since", &text][..], &[&text], &["pause", &text], &["status", "--config", &text]]
    {
        escaped(arguments).failed_with(2, &[]);
    }
    for format in ["text", "json"] {
        fixture.ok(&["retry", "--state", "scheduled", "--yes"]);
        fixture.enqueue_one(&message);
        let result =
            escaped(&["relay", "--drain", "--to", "stdout", "-vv", "--name", &text, "--log-format", format]);
        assert!(result.stderr.contains("202e"), "{result:?}");
        assert!(
            format == "text"
                || json_lines(&result.stderr).iter().any(|line| line.to_string().contains('\u{202e}'))
        );
        assert_eq!(json_lines(&result.stdout)[0]["payload"], text);
    }
}

#[test]
fn a_suggested_command_still_selects_its_key() {
    let quoted = posthaste::ops::shell_quote("t/\u{202e}");
    assert_eq!(quoted, r"$'t/\xe2\x80\xae'");
    let printed = std::process::Command::new("bash").args(["-c", &format!("printf %s {quoted}")]).output();
    assert_eq!(printed.unwrap().stdout, "t/\u{202e}".as_bytes());
}
