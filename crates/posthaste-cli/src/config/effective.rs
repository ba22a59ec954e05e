//! The effective configuration, and its output as TOML without secrets.

use std::any::TypeId;
use std::io;

use clap::{Arg, ArgMatches, Command};
use posthaste::internal::text::is_invisible;
use posthaste_connect::redact_url;

use super::destination::{self, Destination};
use super::destination_keys::{is_secret, table_entry};
use super::keys::KEYS;
use super::routing::Routing;
use super::sources::{Source, SourcedValue, Sources};
use crate::output::Output;

/// Options that behave differently when they are set, even to their default value.
const SIGNIFICANT_WHEN_SET: [&str; 3] = ["to", "max_attempts", "settle_linger"];

/// The result of merging the file, the environment and the command line.
#[derive(Debug)]
pub(crate) struct Configuration {
    pub(crate) sources: Sources,
    pub(crate) routing: Routing,
    /// The command-line flags that selected the outbox, with passwords redacted. Suggested commands repeat them.
    pub(crate) outbox_flags: Vec<(String, String)>,
}

impl Configuration {
    /// `in_file` lists the options that the configuration file sets.
    pub(super) fn new(matches: &ArgMatches, in_file: &[&str], routing: Routing) -> Self {
        let flag = |option: &str| {
            let value = SourcedValue::find(matches, option, false)?;
            (value.source == Source::CommandLine)
                .then(|| (format!("--{}", option.replace('_', "-")), redact_url(&value.text)))
        };
        let outbox_flags =
            ["config", "database_url", "database_url_file", "table"].into_iter().filter_map(flag).collect();
        Self { sources: Sources::new(matches, in_file), routing, outbox_flags }
    }

    /// Whether `--to` or `--to-file` is set, from any source.
    pub(crate) fn has_to(&self) -> bool {
        self.sources.is_set("to") || self.sources.is_set("to_file")
    }

    /// Whether the user chose a destination, as opposed to relying on the default of `--to`.
    pub(crate) fn has_destination(&self) -> bool {
        !self.routing.is_empty() || self.has_to()
    }

    /// Prints every setting with its source. A setting without a value is printed as a comment.
    pub(crate) fn print(&self, output: &mut Output, command: &Command) -> io::Result<()> {
        let mut table = "";
        for key in KEYS {
            if key.table != table {
                output.line(format_args!("{}[{}]", if table.is_empty() { "" } else { "\n" }, key.table))?;
                table = key.table;
            }
            let line = key.find_option(command).and_then(|option| setting(key.name, option, &self.sources));
            output.line(line.unwrap_or_else(|| format!("# {} is not set", key.name)))?;
        }
        print_routing(output, &self.routing)
    }
}

fn print_routing(output: &mut Output, routing: &Routing) -> io::Result<()> {
    if let Some(unnamed) = routing.unnamed.as_ref().filter(|unnamed| !unnamed.sources.values.is_empty()) {
        output.line("\n[destination]")?;
        print_destination(output, unnamed)?;
    }
    for destination in &routing.destinations {
        output.line(format_args!("\n[destinations.{}]", quoted_key(&destination.name)))?;
        print_destination(output, destination)?;
    }
    for route in &routing.routes {
        output.line("\n[[routes]]")?;
        for (key, value) in [("event_type", &route.event_type), ("aggregate_type", &route.aggregate_type)] {
            if let Some(value) = value {
                output.line(format_args!("{key} = {}", quoted(value)))?;
            }
        }
        output.line(format_args!("to = {}", quoted(&route.to)))?;
    }
    Ok(())
}

fn print_destination(output: &mut Output, destination: &Destination) -> io::Result<()> {
    for option in destination::command(&destination.name).get_arguments() {
        if let Some(line) = setting(option.get_id().as_str(), option, &destination.sources) {
            output.line(line)?;
        }
    }
    for (key, value) in &destination.sources.values {
        if let Some((table, entry)) = table_entry(key) {
            let text = format_value(&Arg::new(key.clone()), &value.text);
            output.line(format_args!("{table}.{} = {text}  # {}", quoted_key(entry), value.source.name()))?;
        }
    }
    Ok(())
}

/// The line for an option that has a value. It is a comment if reading it back would change the configuration.
fn setting(name: &str, option: &Arg, sources: &Sources) -> Option<String> {
    let id = option.get_id().as_str();
    let value = sources.get(id)?;
    let is_comment = sources.is_overridden(id) || SIGNIFICANT_WHEN_SET.contains(&id) && !sources.is_set(id);
    let prefix = if is_comment { "# " } else { "" };
    Some(format!("{prefix}{name} = {}  # {}", format_value(option, &value.text), value.source.name()))
}

/// A value as TOML of the option's type, without passwords.
fn format_value(option: &Arg, text: &str) -> String {
    let value_type = option.get_value_parser().type_id();
    match text.parse::<i64>() {
        _ if is_secret(option.get_id().as_str()) => quoted("***"),
        _ if option.get_value_delimiter().is_some() => list(text),
        _ if value_type == TypeId::of::<bool>() => text.to_owned(),
        Ok(number) if value_type != TypeId::of::<String>() => number.to_string(),
        _ => quoted(&redact_url(text)),
    }
}

fn list(text: &str) -> String {
    format!("[{}]", text.split(',').map(quoted).collect::<Vec<_>>().join(", "))
}

/// Formats a TOML key.
fn quoted_key(name: &str) -> String {
    if name.contains(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)) {
        quoted(name)
    } else {
        name.to_owned()
    }
}

/// Formats a TOML string.
fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            character if is_invisible(character) => {
                let (prefix, digits) = if character > '\u{FFFF}' { ('U', 8) } else { ('u', 4) };
                quoted.extend(format!("\\{prefix}{:0digits$X}", u32::from(character)).chars());
            }
            character => quoted.push(character),
        }
    }
    quoted.push('"');
    quoted
}
