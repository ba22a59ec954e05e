//! Text input is UTF-8, with or without a byte order mark. Errors name other encodings.

use crate::support::{Fixture, RunResult, bare_command, run};

const BOM: char = '\u{feff}';

/// Passes each kind of text input to the command that reads it.
fn read_each(fixture: &Fixture, encode: impl Fn(&str) -> Vec<u8>) -> Vec<RunResult> {
    let file = |text: &str| fixture.file("input", encode(text));
    let (headers, message) = ("{\"tenant\":\"acme\"}\r\n", "{\"event_type\":\"e\"}\r\n");
    let secret = format!("destination.token_file={}", fixture.file("token", encode("token\r\n")));
    vec![
        fixture.run(&["enqueue", "--event-type", "e", "--headers-file", &file(headers)]),
        fixture.run_with_input(&["enqueue", "--event-type", "e", "--headers-file", "-"], encode(headers)),
        fixture.run(&["enqueue", "--ndjson", &file(message)]),
        fixture.run_with_input(&["enqueue", "--ndjson", "-"], encode(&format!("\r\n{message}"))),
        fixture.run(&["config", "check", "--config", &file("[relay]\r\nlease = \"5s\"\r\n")]),
        fixture.run(&["config", "check", "--to-file", &file("null\r\n")]),
        fixture.run(&["config", "check", "--to", "http://127.0.0.1:1/", "--set", &secret]),
        run(bare_command(&["status", "--database-url-file", &file(&fixture.url())]), b""),
    ]
}

#[test]
fn a_byte_order_mark_is_ignored() {
    let fixture = Fixture::new();
    for result in read_each(&fixture, |text| format!("{BOM}{text}").into()) {
        result.succeeded();
    }
    fixture.enqueue(&format!("{BOM}{{\"event_type\":\"e\"}}\n").repeat(2));
    let published = fixture.drain();
    assert_eq!(published.len(), 6);
    assert_eq!(published.iter().filter(|message| message["headers"]["tenant"] == "acme").count(), 2);
}

#[test]
fn utf_16_and_utf_32_are_refused_by_name() {
    type Encode = fn(&str) -> Vec<u8>;
    let encodings: [(&str, Encode); 4] = [
        ("UTF-16", |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16", |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("UTF-32", |text| text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect()),
        ("UTF-32", |text| text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect()),
    ];
    let fixture = Fixture::new();
    for (name, encode) in encodings {
        for bom in ["", "\u{feff}"] {
            for result in read_each(&fixture, |text| encode(&format!("{bom}{text}"))) {
                result.failed_with(2, &[name, "save it as UTF-8"]);
            }
        }
    }
    assert_eq!(fixture.status()["ready"], 0);
}

#[test]
fn a_payload_keeps_its_byte_order_mark_and_encoding() {
    let fixture = Fixture::new();
    let shown = |bytes: &[u8]| {
        fixture.show(&fixture.enqueue_one(&[
            "--event-type",
            "e",
            "--payload-file",
            &fixture.file("payload", bytes),
        ]))
    };
    assert_eq!(shown("\u{feff}x".as_bytes())["payload"], "\u{feff}x");
    assert_eq!(shown(b"\xff\xfex\0")["payload_base64"], "//54AA==");
}
