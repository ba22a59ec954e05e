//! The value and source of each setting, and secrets that are read from files.

use std::collections::{BTreeMap, HashMap};

use clap::ArgMatches;
use clap::parser::ValueSource;
use posthaste_connect::{Secret, redact_url};

use super::defaults::FileValue;
use super::keys::{KEYS, Key};
use super::routing::Routing;
use crate::destinations::setting;
use crate::failure::Failure;

/// The source of a value, in increasing order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Default,
    File,
    Environment,
    CommandLine,
}

impl Source {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::File => "file",
            Self::Environment => "environment",
            Self::CommandLine => "command line",
        }
    }
}

/// A value as a string, with its source.
#[derive(Debug, Clone)]
pub(crate) struct SourcedValue {
    pub(crate) text: String,
    pub(crate) source: Source,
}

/// The values of all settings that have one, by option.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    values: HashMap<String, SourcedValue>,
    /// The destination that the values belong to, if any.
    destination: Option<String>,
    /// Destinations and routes.
    pub(crate) routing: Routing,
    /// The command-line flags that selected the outbox, with passwords redacted. Suggested commands repeat them.
    pub(crate) outbox_flags: Vec<(String, String)>,
}

impl Sources {
    /// Collects the global and relay settings.
    pub(super) fn new(matches: &ArgMatches, file_values: &[FileValue], routing: Routing) -> Self {
        let mut innermost = matches;
        let mut all = vec![innermost];
        while let Some((_, matches)) = innermost.subcommand() {
            innermost = matches;
            all.push(innermost);
        }
        let sourced = |key: &'static Key| {
            let in_file = file_values.iter().any(|value| value.key.option == key.option);
            let sourced = all
                .iter()
                .rev()
                .find_map(|matches| SourcedValue::from_matches(matches, key.option, in_file))?;
            Some((key.option.to_owned(), sourced))
        };
        let flag = |option: &str| {
            let sourced =
                all.iter().rev().find_map(|matches| SourcedValue::from_matches(matches, option, false))?;
            (sourced.source == Source::CommandLine)
                .then(|| (format!("--{}", option.replace('_', "-")), redact_url(&sourced.text)))
        };
        let outbox_flags =
            ["config", "database_url", "database_url_file", "table"].into_iter().filter_map(flag).collect();
        Self { values: KEYS.iter().filter_map(sourced).collect(), destination: None, routing, outbox_flags }
    }

    /// The values of a destination.
    pub(super) fn for_destination(name: &str, values: HashMap<String, SourcedValue>) -> Self {
        Self { values, destination: Some(name.to_owned()), ..Self::default() }
    }

    pub(crate) fn get(&self, option: &str) -> Option<&SourcedValue> {
        self.values.get(option).filter(|sourced| !sourced.text.is_empty())
    }

    /// Every value, empty ones included.
    pub(super) fn all(&self) -> BTreeMap<&str, &SourcedValue> {
        self.values.iter().map(|(key, value)| (key.as_str(), value)).collect()
    }

    /// Whether the user set the option, as opposed to leaving it at its default.
    pub(crate) fn is_set(&self, option: &str) -> bool {
        self.get(option).is_some_and(|sourced| sourced.source > Source::Default)
    }

    /// Whether a URL or secret is overridden by its `_file` option, or the reverse.
    pub(super) fn is_overridden(&self, option: &str) -> bool {
        let other = option.strip_suffix("_file").map_or_else(|| format!("{option}_file"), str::to_owned);
        // `key` and `key_file`, for example, are unrelated settings.
        setting::find(option) == setting::find(&other)
            && self.get(option).zip(self.get(&other)).is_some_and(|(own, other)| other.source > own.source)
    }

    /// Reads the secret in the file that `file_option` names. Returns `None` if that option is unset or `option` overrides it.
    pub(crate) fn secret(&self, option: &str, file_option: &str) -> Result<Option<String>, Failure> {
        let Some(file) = self.get(file_option) else { return Ok(None) };
        let own = self.get(option).map_or(Source::Default, |sourced| sourced.source);
        if own > file.source {
            return Ok(None);
        }
        let path = self.name(file_option);
        if own == file.source {
            let text = format!("{} and {path} are both given ({})", self.name(option), own.as_str());
            return Err(Failure::bad_input(text).hint("remove one of them"));
        }
        let secret =
            Secret::from_file(&file.text).map_err(|error| Failure::bad_input(format!("{path}: {error}")))?;
        if secret.expose().contains('\n') {
            return Err(Failure::bad_input(format!("{path}: {} has more than one line", file.text)));
        }
        Ok(Some(secret.expose().to_owned()))
    }

    /// The key of an option, with its table.
    fn name(&self, option: &str) -> String {
        match &self.destination {
            Some(destination) => format!("destinations.{destination}.{option}"),
            None => KEYS.iter().find(|key| key.option == option).map_or_else(|| option.to_owned(), Key::path),
        }
    }
}

impl SourcedValue {
    /// Extracts an option's value. `in_file` means that its default came from the configuration file.
    pub(super) fn from_matches(matches: &ArgMatches, option: &str, in_file: bool) -> Option<Self> {
        // An error means that this command has no such option.
        let values = matches.try_get_raw(option).ok().flatten()?;
        let texts: Vec<_> = values.map(|value| value.to_string_lossy().into_owned()).collect();
        let source = match matches.value_source(option)? {
            ValueSource::CommandLine => Source::CommandLine,
            ValueSource::EnvVariable => Source::Environment,
            _ if in_file => Source::File,
            _ => Source::Default,
        };
        // A flag on the command line has no value.
        let text = if texts.is_empty() { "true".to_owned() } else { texts.join(",") };
        Some(Self { text, source })
    }
}
