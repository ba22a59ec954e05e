//! A database with rows of every kind and age that a version might delete.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::released_binary;
use crate::releases::{Binary, has_fan_out, releases};
use crate::support::{Client, EVENTS, Engine, Fixture};

/// The releases that can open the database, beginning with 0.1.3. The first one creates the tables.
pub(super) static RELEASES: LazyLock<Vec<&str>> =
    LazyLock::new(|| releases().filter(|release| has_fan_out(release)).collect());

/// The routes of the relays. The branch of `departed` is still in use, and that of `removed` is not.
pub(super) const ROUTES: &str = "[destinations.billing]\nto = 'null'\n[destinations.audit]\nto = 'null'\n\
    [[routes]]\nto = ['billing', 'audit']\n";
const BRANCHES: [&str; 4] = ["billing", "audit", "departed", "removed"];

/// An id of December 2024.
const OLD_ID: &str = "0193a000000070008000000000000000";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Plain,
    FannedOut,
    /// Also fanned out.
    Partitioned,
}

/// A row that the database was filled with.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) table: String,
    /// Its state and age, such as `expired`.
    pub(super) label: &'static str,
}

impl Row {
    /// The destination in whose branch it is.
    pub(super) fn branch(&self) -> Option<&str> {
        self.table.strip_prefix("outbox_to_")?.strip_suffix("__branch")
    }
}

pub(super) struct AgedDatabase {
    pub(super) db: Fixture,
    shape: Shape,
    client: Client,
}

impl AgedDatabase {
    pub(super) fn new(engine: Engine, shape: Shape) -> Self {
        let db = Fixture::bare_on(engine);
        let creator = Binary { path: &released_binary(RELEASES[0]), fixture: &db };
        let run = |line: &str| creator.ok(&line.split_whitespace().collect::<Vec<_>>());

        run(if shape == Shape::Partitioned { "migrate --partition month" } else { "migrate" });
        db.create_events("events");
        run(&format!("adopt {EVENTS}"));
        if shape != Shape::Plain {
            let destinations = BRANCHES.map(|name| format!("destinations.{name}.to = 'null'\n")).concat();
            db.file("earlier.toml", format!("{destinations}routes = [{{ to = {BRANCHES:?} }}]"));
            run("migrate --config earlier.toml");
            run("relay --drain --config earlier.toml");
            run("migrate --remove-branch removed");
        }

        let mut aged = Self { client: db.connect(), db, shape };
        if shape == Shape::Partitioned {
            aged.add_old_partition();
        }
        aged
    }

    fn add_old_partition(&mut self) {
        self.client.execute(if self.db.is_mysql() {
            "ALTER TABLE outbox PARTITION BY RANGE (created_ts) \
             (PARTITION p202412 VALUES LESS THAN (1735689600), PARTITION pmax VALUES LESS THAN MAXVALUE)"
        } else {
            "CREATE TABLE old_partition PARTITION OF outbox \
             FOR VALUES FROM ('0193a000-0000-0000-0000-000000000000') TO ('0193a001-0000-0000-0000-000000000000')"
        });
    }

    fn message_tables(&self) -> Vec<String> {
        let branches = BRANCHES.iter().filter(|_| self.shape != Shape::Plain);
        let branches = branches.map(|name| format!("outbox_to_{name}__branch"));
        ["outbox".to_owned()].into_iter().chain(branches).collect()
    }

    fn days_ago(&self, days: i32) -> String {
        let on_a_server = format!("now() - INTERVAL '{days}' DAY");
        self.db.pick(format!("(unixepoch() - ({days}) * 86400) * 1000"), on_a_server.clone(), on_a_server)
    }

    /// Undoes what the last run has done, and returns the rows.
    pub(super) fn refill(&mut self) -> BTreeSet<Row> {
        self.clear();
        self.insert_messages();

        // Each row of the adopted table gets a receipt among the keys, and a pending message.
        let key = self.db.pick("idempotency_key", "key", "idempotency_key");
        for label in ["expired", "recent"] {
            self.client.execute(&format!(
                "INSERT INTO events (topic, account, body) VALUES ('forwarded', '{label}', '1');
                 INSERT INTO outbox_key ({key}) VALUES ('{label}');
                 INSERT INTO outbox_inbox (consumer, message_id) VALUES ('billing', '{label}')"
            ));
            if label == "expired" {
                let time = self.days_ago(60);
                self.client.execute(&format!(
                    "UPDATE outbox_key SET created_at = {time}; UPDATE outbox_inbox SET seen_at = {time}"
                ));
            }
        }
        self.rows()
    }

    fn clear(&mut self) {
        for table in self.message_tables() {
            // Lane -1 is the maintenance lease, which outlasts its relay.
            self.client.execute(&format!(
                "DELETE FROM {table}; UPDATE {table}_lane SET owner = NULL, leased_until = NULL WHERE lane = -1"
            ));
        }
        self.client.execute("DELETE FROM outbox_key; DELETE FROM outbox_inbox; DELETE FROM events");
    }

    fn insert_messages(&mut self) {
        let settled_at = self.db.pick("status_at", "processed_at", "processed_at");
        for table in self.message_tables() {
            for (label, status, days) in [("expired", 1, 30), ("recent", 1, 1), ("dead", -1, 30)] {
                let time = self.days_ago(days);
                self.client.execute(&format!(
                    "INSERT INTO {table} (event_type, payload, status, created_at, {settled_at})
                     VALUES ('{label}', '1', {status}, {time}, {time})"
                ));
            }
        }

        let (created, due) = (self.days_ago(30), self.days_ago(-30));
        self.client.execute(&format!(
            "INSERT INTO outbox (event_type, payload, created_at, next_attempt_at) VALUES ('scheduled', '1', {created}, {due})"
        ));
        if self.shape == Shape::Partitioned {
            let id = if self.db.is_mysql() { format!("X'{OLD_ID}'") } else { format!("'{OLD_ID}'") };
            self.client.execute(&format!(
                "INSERT INTO outbox (id, event_type, payload, status, processed_at)
                 VALUES ({id}, 'in an old partition', '1', 1, {created})"
            ));
        }
    }

    /// The rows that exist now.
    pub(super) fn rows(&mut self) -> BTreeSet<Row> {
        let key = self.db.pick("idempotency_key", "key", "idempotency_key");
        let messages = self.message_tables().into_iter().map(|table| (table, "event_type"));
        let others = [("events", "account"), ("outbox_key", key), ("outbox_inbox", "message_id")];

        let mut rows = BTreeSet::new();
        for (table, column) in messages.chain(others.map(|(table, column)| (table.to_owned(), column))) {
            for label in ["expired", "recent", "dead", "scheduled", "in an old partition", "forwarded"] {
                if self.client.value(&format!("SELECT count(*) FROM {table} WHERE {column} = '{label}'"))
                    != "0"
                {
                    // A pending message may move into the branches.
                    let table = if label == "forwarded" { "any".to_owned() } else { table.clone() };
                    rows.insert(Row { table, label });
                }
            }
        }
        rows
    }
}
