//! The messages and relays of the recordings.

use crate::support::{Fixture, run};

/// A way to run the relay. The destination under test is named `wire`.
pub(super) struct Case {
    pub(super) name: &'static str,
    /// The table of each outbox, and its rows as SQL values for [`COLUMNS`].
    outboxes: &'static [(&'static str, &'static [&'static str])],
    /// The start of the configuration file.
    configuration: &'static str,
    /// Keys of the destination.
    settings: &'static str,
}

/// The upgrade step that keeps the ids of 0.1.8 with several outboxes. That release sent what these cases have recorded.
pub(super) const PIN: &str = "message_id = '{message_id}'";

pub(super) const SEVERAL: &str = "database.outboxes = ['*_outbox']";
pub(super) const POSITIONS: &str = "database.outboxes = ['*_outbox']\nrelay.send_position = true";

pub(super) const CASES: &[Case] = &[
    Case { name: "one outbox", outboxes: &[("outbox", ALL)], configuration: "", settings: "" },
    Case {
        name: "several outboxes",
        outboxes: &[("a_outbox", ALL), ("b_outbox", &[JSON])],
        configuration: SEVERAL,
        settings: PIN,
    },
    Case {
        name: "positions",
        outboxes: &[("a_outbox", &[JSON, CROWDED])],
        configuration: POSITIONS,
        settings: PIN,
    },
    Case {
        name: "fan-out",
        outboxes: &[("outbox", &[JSON])],
        configuration: "destinations.other.to = 'null'\nroutes = [{ to = ['wire', 'other'] }]",
        settings: "",
    },
    Case {
        name: "several outboxes, default ids",
        outboxes: &[("a_outbox", &[JSON]), ("b_outbox", &[JSON])],
        configuration: SEVERAL,
        settings: "",
    },
];

const COLUMNS: &str =
    "event_type, aggregate_type, aggregate_id, idempotency_key, content_type, payload, headers";

const ALL: &[&str] = &[JSON, CROWDED, TOMBSTONE, EMPTY, ADOPTED];
const JSON: &str =
    r#"'json', 'order', '7', 'paid-7', 'application/json', '{"note": "grüße"}', '{"tenant":"acme"}'"#;
/// It has more headers than SQS has attributes.
const CROWDED: &str = r#"'crowded', 'order', 'ü 8', NULL, 'image/png', X'00ff', '{"a":"1","b":"2","c":"3","d":"4","zone":"5",
    "traceparent":"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}'"#;
const TOMBSTONE: &str = "'tombstone', 'order', '9', NULL, NULL, NULL, NULL";
const EMPTY: &str = "'empty', '', '', NULL, NULL, X'', NULL";
/// A row as the trigger of an adopted table stores it.
const ADOPTED: &str = r#"'adopted', 'events', 'k', '1', NULL, 'text',
    '{"x-outbox-adopted":{"from":"events","aggregate_type":"","columns":{"tags":"{a,b}"}}}'"#;

impl Case {
    /// Publishes the messages to a destination with this URL and these keys. Returns the relay's stdout.
    pub(super) fn relay(&self, url: &str, settings: &str) -> String {
        let fixture = Fixture::bare();
        for (table, rows) in self.outboxes {
            fill(&fixture, table, rows);
        }
        drain(&fixture, self.configuration, url, &format!("{}\n{settings}", self.settings))
    }
}

/// Creates an outbox whose messages have fixed ids and times.
pub(super) fn fill(fixture: &Fixture, table: &str, rows: &[impl AsRef<str>]) {
    fixture.ok(&["migrate", "--table", table]);
    let connection = rusqlite::Connection::open(fixture.database()).unwrap();
    for (number, row) in rows.iter().map(AsRef::as_ref).enumerate() {
        let id = format!("0193a0c0-0000-7000-8000-{number:012}");
        let insert =
            format!("INSERT INTO {table} (id, created_at, {COLUMNS}) VALUES ('{id}', 1733567000123, {row})");
        connection.execute_batch(&insert).unwrap();
    }
}

pub(super) fn drain(fixture: &Fixture, configuration: &str, url: &str, settings: &str) -> String {
    fixture.file("wire.toml", format!("{configuration}\n[destinations.wire]\nto = '{url}'\n{settings}"));
    fixture.ok(&["migrate", "--config=wire.toml"]);
    let mut relay =
        fixture.command(&["relay", "--config=wire.toml", "--drain", "--lease=5m", "--publish-timeout=2m"]);
    relay.env("AWS_EC2_METADATA_DISABLED", "true");
    run(relay, b"").succeeded()
}
