//! Generates messages, and reads those that the binary prints.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde_json::{Value, json};

/// Parses one JSON object per line. Ignores a last line that a kill truncated.
pub(crate) fn json_lines(text: &str) -> Vec<Value> {
    let complete = text.rfind('\n').map_or("", |end| &text[..end]);
    complete.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Lines for `count` messages over `keys` keys; each payload holds the message's number within its key.
pub(crate) fn numbered_lines(count: usize, keys: usize) -> String {
    (0..count).fold(String::new(), |mut lines, index| {
        let (key, number) = ((index % keys).to_string(), (index / keys).to_string());
        let line =
            json!({ "event_type": "e", "aggregate_type": "t", "aggregate_id": key, "payload": number });
        let _ = writeln!(lines, "{line}");
        lines
    })
}

/// Checks published lines of [`numbered_lines`]: every message at least once, in order per key after removing
/// duplicates. Returns the number of duplicates.
pub(crate) fn check_numbered(published: &[Value], count: usize) -> usize {
    let mut seen = BTreeSet::new();
    let mut next: BTreeMap<&str, u64> = BTreeMap::new();
    for line in published.iter().filter(|line| seen.insert(line["id"].as_str().unwrap())) {
        let number: u64 = line["payload"].as_str().unwrap().parse().unwrap();
        let next = next.entry(line["aggregate_id"].as_str().unwrap()).or_default();
        assert_eq!(number, *next, "out of order: {line}");
        *next += 1;
    }
    assert_eq!(seen.len(), count, "messages were lost");
    published.len() - seen.len()
}

/// The text in one field of each message.
pub(crate) fn field<'a>(messages: &'a [Value], name: &str) -> Vec<&'a str> {
    messages.iter().map(|message| message[name].as_str().unwrap_or_default()).collect()
}
