//! The effective configuration, and its output as TOML without secrets.

use std::any::TypeId;
use std::io;

use clap::{Arg, Command};
use posthaste::text::is_invisible;
use posthaste_connect::redact_url;

use super::destination::{self, Destination};
use super::keys::KEYS;
use super::routing::Routing;
use super::sources::Sources;
use crate::destinations::setting::{is_secret, table_entry};
use crate::output::Output;

/// Options that behave differently when they are set, even to their default value.
const SIGNIFICANT_WHEN_SET: [&str; 3] = ["to", "max_attempts", "settle_linger"];

/// Prints every setting with its source. A setting without a value is printed as a comment.
pub(crate) fn print(output: &mut Output, command: &Command, sources: &Sources) -> io::Result<()> {
    let relay = command.find_subcommand("relay").into_iter().flat_map(Command::get_arguments);
    let options: Vec<_> = command.get_arguments().chain(relay).collect();
    let mut table = "";
    for key in KEYS {
        if key.table != table {
            output.line(format_args!("{}[{}]", if table.is_empty() { "" } else { "\n" }, key.table))?;
            table = key.table;
        }
        let option = options.iter().find(|option| option.get_id() == key.option);
        let line = option.and_then(|option| setting(key.name, option, sources));
        output.line(line.unwrap_or_else(|| format!("# {} is not set", key.name)))?;
    }
    print_routing(output, &sources.routing)
}

fn print_routing(output: &mut Output, routing: &Routing) -> io::Result<()> {
    if let Some(unnamed) = routing.unnamed.as_ref().filter(|unnamed| !unnamed.sources.all().is_empty()) {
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
    for (key, value) in destination.sources.all() {
        if let Some((table, entry)) = table_entry(key) {
            let text = format_value(&Arg::new(key.to_owned()), &value.text);
            output.line(format_args!(
                "{table}.{} = {text}  # {}",
                quoted_key(entry),
                value.source.as_str()
            ))?;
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
    Some(format!("{prefix}{name} = {}  # {}", format_value(option, &value.text), value.source.as_str()))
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
