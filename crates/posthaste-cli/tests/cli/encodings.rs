//! Text input is UTF-8, with or without a byte order mark. Errors name other encodings.

use crate::support::{Bed, Ran, bare_command, run};

const BOM: char = '\u{feff}';

/// Passes each kind of text input to the command that reads it.
fn read_each(bed: &Bed, encode: impl Fn(&str) -> Vec<u8>) -> Vec<Ran> {
    let file = |text: &str| bed.file("input", encode(text));
    let (headers, message) = ("{\"tenant\":\"acme\"}\r\n", "{\"event_type\":\"e\"}\r\n");
    let secret = format!("destination.token_file={}", bed.file("token", encode("token\r\n")));
    vec![
        bed.run(&["enqueue", "--event-type", "e", "--headers-file", &file(headers)]),
        bed.run_with_input(&["enqueue", "--event-type", "e", "--headers-file", "-"], encode(headers)),
        bed.run(&["enqueue", "--ndjson", &file(message)]),
        bed.run_with_input(&["enqueue", "--ndjson", "-"], encode(&format!("\r\n{message}"))),
        bed.run(&["config", "check", "--config", &file("[relay]\r\nlease = \"5s\"\r\n")]),
        bed.run(&["config", "check", "--to-file", &file("null\r\n")]),
        bed.run(&["config", "check", "--to", "http://127.0.0.1:1/", "--set", &secret]),
        run(bare_command(&["status", "--database-url-file", &file(&bed.url())]), b""),
    ]
}

#[test]
fn a_byte_order_mark_is_ignored() {
    let bed = Bed::new();
    for ran in read_each(&bed, |text| format!("{BOM}{text}").into()) {
        ran.succeeded();
    }
    bed.enqueue(&format!("{BOM}{{\"event_type\":\"e\"}}\n").repeat(2));
    let published = bed.drain();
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
    let bed = Bed::new();
    for (name, encode) in encodings {
        for bom in ["", "\u{feff}"] {
            for ran in read_each(&bed, |text| encode(&format!("{bom}{text}"))) {
                ran.failed_with(2, &[name, "save it as UTF-8"]);
            }
        }
    }
    assert_eq!(bed.status()["ready"], 0);
}

#[test]
fn a_payload_keeps_its_byte_order_mark_and_encoding() {
    let bed = Bed::new();
    let shown = |bytes: &[u8]| {
        bed.show(&bed.enqueue_one(&["--event-type", "e", "--payload-file", &bed.file("payload", bytes)]))
    };
    assert_eq!(shown("\u{feff}x".as_bytes())["payload"], "\u{feff}x");
    assert_eq!(shown(b"\xff\xfex\0")["payload_base64"], "//54AA==");
}
