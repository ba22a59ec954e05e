//! The settings of named outboxes: `[outboxes.NAME]`, which takes keys of `[database]`, and their variables.

use std::collections::{BTreeMap, BTreeSet};

use clap::Command;

use super::file::{Entry, File};
use super::keys::{KEYS, Key};
use super::nearest::nearest;
use super::sources::{Source, SourcedValue, Sources};
use super::validate::check_value;
use crate::failure::Failure;

/// The prefix of every outbox's variables.
pub(super) const OUTBOX_VARIABLE: &str = "POSTHASTE_OUTBOX_";

/// The keys of `[database]` that an outbox can override.
pub(crate) fn keys() -> impl Iterator<Item = &'static Key> {
    KEYS.iter().filter(|key| key.table == "database" && !["outboxes", "max_connections"].contains(&key.name))
}

/// The name under which [`Sources`] has a setting of an outbox.
pub(crate) fn outbox_key(name: &str, key: &str) -> String {
    format!("outboxes.{name}.{key}")
}

fn variable(name: &str, key: &str) -> String {
    format!("{OUTBOX_VARIABLE}{name}_{key}").to_uppercase().replace(['-', '.'], "_")
}

/// The variables of these outboxes.
pub(crate) fn variables(names: &[String]) -> impl Iterator<Item = String> {
    names.iter().flat_map(|name| keys().map(move |key| variable(name, key.name)))
}

/// Validates an entry of an outbox. Returns `None` for any other entry.
pub(super) fn check(file: &File, entry: &Entry, command: &Command) -> Option<Result<(), Failure>> {
    let at_key = |text: &str| file.error_at(entry.key_offset, text);
    match entry.path.as_slice() {
        [table, name, key @ ..] if table == "outboxes" && !key.is_empty() => {
            let is_allowed = |character: char| character.is_ascii_alphanumeric() || "_-.".contains(character);
            if name.is_empty() || name.len() > 64 || !name.chars().all(is_allowed) {
                let text =
                    format!("{name:?} is not a valid outbox name: use up to 64 letters, digits, _, - and .");
                return Some(Err(at_key(&text)));
            }
            Some(check_key(file, entry, name, &key.join("."), command))
        }
        [table, _] if table == "outboxes" => Some(Err(at_key(&format!("there is no key {}", entry.name()))
            .hint("write one [outboxes.NAME] table per outbox, or patterns as `outboxes` in [database]"))),
        _ => None,
    }
}

fn check_key(file: &File, entry: &Entry, name: &str, key: &str, command: &Command) -> Result<(), Failure> {
    let Some(option) = keys().find(|known| known.name == key).and_then(|key| key.find_option(command)) else {
        let known: Vec<_> = keys().map(|key| key.name).collect();
        let meant = nearest(key.trim_start_matches("database_"), known.iter().copied());
        return Err(file
            .error_at(entry.key_offset, &format!("there is no key {}", entry.name()))
            .hint(format!("an outbox has the keys {}", known.join(", ")))
            .suggest("key", meant.map(|key| outbox_key(name, key))));
    };
    check_value(option, entry)
        .map_err(|text| file.error_at(entry.value_offset, &format!("{}: {text}", entry.name())))
}

/// Adds the outboxes' settings from the file and the environment to `sources`. Returns their names in file order.
/// `command` has the file's values as its defaults.
pub(super) fn load(
    entries: &[Entry],
    command: &Command,
    sources: &mut Sources,
) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    let mut seen = BTreeSet::new();
    for entry in entries.iter().filter(|entry| entry.path[0] == "outboxes") {
        if seen.insert(&entry.path[1]) {
            names.push(entry.path[1].clone());
        }
        sources.values.insert(entry.name(), SourcedValue { text: entry.value.text(), source: Source::File });
    }
    let mut owners = BTreeMap::new();
    for (name, key) in names.iter().flat_map(|name| keys().map(move |key| (name, key.name))) {
        let variable = variable(name, key);
        if let Some(text) = std::env::var_os(&variable).filter(|text| !text.is_empty()) {
            let value =
                SourcedValue { text: text.to_string_lossy().into_owned(), source: Source::Environment };
            if key == "no_listen" && value.text.parse::<bool>().is_err() {
                return Err(Failure::bad_input(format!("{variable} must be true or false")));
            }
            sources.values.insert(outbox_key(name, key), value);
        }
        if let Some(other) = owners.insert(variable.clone(), name) {
            let text = format!("the outboxes {other} and {name} would have the same variable, {variable}");
            return Err(Failure::bad_input(text).hint("rename one of them"));
        }
    }
    // On the command line, `--table` selects an outbox, so it must not change which tables the named ones have.
    if let Some(text) = configured_table(command).filter(|_| sources.is_on_command_line("table")) {
        for key in names.iter().map(|name| outbox_key(name, "table")) {
            if sources.get(&key).is_none() {
                sources.values.insert(key, SourcedValue { text: text.clone(), source: Source::Default });
            }
        }
    }
    Ok(names)
}

/// The global table, regardless of the command line.
fn configured_table(command: &Command) -> Option<String> {
    let option = command.get_arguments().find(|option| option.get_id() == "table")?;
    let variable = option.get_env().and_then(std::env::var_os).filter(|text| !text.is_empty());
    let table = variable.or_else(|| option.get_default_values().first().map(Into::into))?;
    Some(table.to_string_lossy().into_owned())
}
