//! Configuration from a file, the environment and the command line, in increasing order of precedence.
//!
//! The command-line options define each setting's name, type, default and variable. The values of a [`mod@file`] are
//! validated by the corresponding options and become their [`defaults`], so each setting is declared once. [`keys`]
//! maps the file's keys to options, and [`effective`] holds and prints the result.

mod defaults;
mod destination;
mod destination_keys;
mod effective;
mod file;
mod keys;
mod lists;
mod locate;
mod nearest;
mod outboxes;
mod preview;
mod recipe;
mod route_warnings;
mod routes;
mod routing;
mod sources;
mod validate;
mod variables;

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::{ArgMatches, Command};
use posthaste_connect::pasted::unquote;

use self::file::Entry;
use self::routing::Routing;
use crate::destinations::missing_feature;
use crate::failure::{ExitError, Failure};

pub(crate) use self::destination::{Backoff, Destination, DestinationArgs};
pub(crate) use self::effective::{Configuration, quoted};
pub(crate) use self::locate::FILE_NAME;
pub(crate) use self::nearest::nearest;
pub(crate) use self::outboxes::outbox_key;
pub(crate) use self::preview::Delivery;
pub(crate) use self::recipe::Recipe;
pub(crate) use self::routes::{Route, Routes};
pub(crate) use self::routing::{check_name as check_destination_name, parse_routes};
pub(crate) use self::sources::Sources;

/// Parses the command line, the environment, and the configuration file.
pub(crate) fn parse(
    command: &Command,
    arguments: &[OsString],
) -> Result<(ArgMatches, Configuration), ExitError> {
    let parse = |command: Command| command.try_get_matches_from(arguments).map_err(ExitError::Usage);
    let mut matches = parse(command.clone())?;
    let mut entries = Vec::new();
    let mut in_file = BTreeMap::new();
    let mut configured = None;
    let file = locate::read(&matches)?;
    if let Some(file) = &file {
        entries = file.entries()?;
        let values = defaults::check(file, &entries, command)
            .map_err(|failure| explain(failure, arguments, &entries))?;
        in_file.extend(values.iter().map(|value| (value.key.option, value.text.clone())));
        matches = parse(configured.insert(defaults::with_defaults(command.clone(), &values)).clone())?;
    }
    let invalid = |failure| explain(failure, arguments, &entries);
    let routing = Routing::load(&entries, &matches).map_err(invalid)?;
    let mut config = Configuration::new(&matches, file.as_ref(), &in_file, routing);
    config.sources.normalize_lists(|option, text| {
        let has_quoted_names = option == "outboxes" && lists::are_sql_names(text);
        keys::is_list(option, command) && !has_quoted_names
    })?;
    config.outbox_names =
        outboxes::load(&entries, configured.as_ref().unwrap_or(command), &mut config.sources)?;
    variables::check(command, &matches, &config.routing, &config.outbox_names).map_err(invalid)?;
    config.routing.unnamed.iter_mut().for_each(|unnamed| unnamed.follow_url_file(&config.sources));
    Ok((matches, config))
}

/// Replaces a failure with the error about a missing Cargo feature, if a configured URL needs one. A build without the
/// feature would otherwise report that destination's keys as unknown.
fn explain(failure: Failure, arguments: &[OsString], entries: &[Entry]) -> Failure {
    let variables = std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("POSTHASTE_"));
    let values = arguments.iter().cloned().chain(variables.map(|(_, value)| value));
    let mut texts = values
        .filter_map(|text| text.into_string().ok())
        .chain(entries.iter().map(|entry| entry.value.text()));
    let missing =
        texts.find_map(|text| missing_feature(unquote(&text).split_once("://")?.0.rsplit('=').next()?));
    missing.unwrap_or(failure)
}

/// What the generated reference needs to know about the keys.
#[cfg(test)]
#[cfg(feature = "default")]
pub(crate) mod schema {
    pub(crate) use crate::config::destination::variable as destination_variable;
    pub(crate) use crate::config::keys::{KEYS, Key};
    pub(crate) use crate::config::outboxes::{keys as outbox_keys, variables as outbox_variables};
    pub(crate) use crate::config::routing::ROUTE_KEYS;
}
