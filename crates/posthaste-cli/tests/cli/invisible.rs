//! Characters that hide or reorder text reach neither stdout nor stderr.

use crate::support::{Bed, json_lines};

const INVISIBLE: &str = "\u{202e}\u{2066}\u{61c}\u{200b}\u{feff}\u{2028}\u{2029}\u{9b}\u{7f}\u{e0041}";

#[test]
fn every_command_escapes_them_and_json_keeps_its_values() {
    let bed = Bed::new();
    let text = format!("a{INVISIBLE}z");
    let (key, header) = (format!("t/{text}"), format!("{text}={text}"));
    let message = ["--event-type", &text, "--aggregate", &key, "--header", &header, "--payload", &text];
    let id = bed.enqueue_one(&[&message[..], &["--delay", "1h", "--idempotency-key", &text]].concat());
    bed.enqueue_one(&message);
    let escaped = |arguments: &[&str]| {
        let ran = bed.run(arguments);
        let printed = format!("{}{}", ran.stdout, ran.stderr);
        assert!(!printed.contains(|it| INVISIBLE.contains(it)), "{arguments:?}: {printed:?}");
        assert!(printed.to_lowercase().contains("202e"), "{arguments:?}: {printed}");
        ran
    };
    for arguments in
        [&["list"][..], &["show", &id], &["explain"], &["explain", &id], &["explain", "--aggregate", &key]]
    {
        escaped(arguments).succeeded();
        assert!(!json_lines(&escaped(&[arguments, &["--json"]].concat()).succeeded()).is_empty());
    }
    assert_eq!(bed.show(&id)["payload"], text);
    escaped(&["config", "check", "--name", &text]).succeeded();
    for arguments in
        [&["list", "--since", &text][..], &[&text], &["pause", &text], &["status", "--config", &text]]
    {
        escaped(arguments).failed_with(2, &[]);
    }
    for format in ["text", "json"] {
        bed.ok(&["retry", "--all", "--yes"]);
        bed.enqueue_one(&message);
        let ran =
            escaped(&["relay", "--drain", "--to", "stdout", "-vv", "--name", &text, "--log-format", format]);
        assert!(ran.stderr.contains("202e"), "{ran:?}");
        assert!(
            format == "text"
                || json_lines(&ran.stderr).iter().any(|line| line.to_string().contains('\u{202e}'))
        );
        assert_eq!(json_lines(&ran.stdout)[0]["payload"], text);
    }
}

#[test]
fn a_suggested_command_still_selects_its_key() {
    let quoted = posthaste::ops::shell_quote("t/\u{202e}");
    assert_eq!(quoted, r"$'t/\xe2\x80\xae'");
    let printed = std::process::Command::new("bash").args(["-c", &format!("printf %s {quoted}")]).output();
    assert_eq!(printed.unwrap().stdout, "t/\u{202e}".as_bytes());
}
