//! The values that `posthaste init` writes.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::{CommandFactory, FromArgMatches};
use posthaste_test_support::reference::{code, code_list};

use crate::cli::{Cli, Command};
use crate::commands::init;
use crate::config::schema::{Entry, File, Value};

/// The URLs of a database and a destination, and the condition of the keys that no earlier case writes.
const CASES: [(&str, &str, &str); 5] = [
    ("postgres://app@localhost/shop", "amqp://localhost", ""),
    ("mysql://app@localhost/shop", "amqp://localhost", " on MySQL"),
    ("postgres://app:secret@localhost/shop", "amqp://app:secret@localhost", ", if the URL has a password"),
    ("sqlite:outbox.db", "http://localhost/{event_type}", ""),
    ("sqlite:outbox.db", "http://localhost", ", unless the URL has a placeholder"),
];

/// The description of each value, by the dotted path of its key.
pub(super) struct FromInit(BTreeMap<String, String>);

impl FromInit {
    pub(super) fn collect() -> Self {
        let mut values = BTreeMap::new();
        for (database, destination, condition) in CASES {
            for entry in entries(database, destination) {
                let value = match &entry.value {
                    Value::Text(url) if url == database || url == destination => "your URL".to_owned(),
                    Value::Text(_) if entry.name().ends_with("_file") => "a new file".to_owned(),
                    Value::List(items) => code_list(items),
                    value => code(value.text()),
                };
                values.entry(entry.name()).or_insert(value + condition);
            }
        }
        Self(values)
    }

    /// Empty if `init` does not write the key.
    pub(super) fn value(&self, path: &str) -> String {
        self.0.get(path).cloned().unwrap_or_default()
    }

    pub(super) fn destination_value(&self, key: &str) -> String {
        self.value(&format!("destinations.main.{key}"))
    }
}

fn entries(database: &str, destination: &str) -> Vec<Entry> {
    let arguments =
        ["posthaste", "init", "--database-url", database, "--to", destination].map(OsString::from);
    let (matches, config) = crate::config::parse(&Cli::command(), &arguments).unwrap();
    let cli = Cli::from_arg_matches(&matches).unwrap();
    let Command::Init(args) = cli.command else { unreachable!() };

    let target = cli.global.target(&config).unwrap();
    let plan = init::plan(&target, &args, &config).unwrap();
    File::from_text(&plan.text).entries().unwrap()
}
