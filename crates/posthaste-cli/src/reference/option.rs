//! The facts about one option, as the reference pages show them.

use clap::builder::PossibleValue;
use clap::{Arg, ArgAction};
use posthaste_test_support::reference::{code, code_list, prose};

/// How a help text states a default that clap does not know.
const DEFAULT_NOTE: &str = "[default: ";

/// The long name of an option, or the placeholder of a positional argument.
pub(super) fn name(option: &Arg) -> String {
    option.get_long().map_or_else(|| option.to_string(), |long| format!("--{long}"))
}

pub(super) fn variable(option: &Arg) -> Option<String> {
    option.get_env().map(|name| code(name.to_string_lossy()))
}

pub(super) fn default(option: &Arg) -> Option<String> {
    let values = option.get_default_values();
    if values.is_empty() {
        let (_, stated) = split_help(option);
        return stated.map(|text| prose(&text).trim_end_matches('.').to_owned());
    }
    Some(code_list(values.iter().map(|value| value.to_string_lossy())))
}

/// The help without the default, followed by the possible values.
pub(super) fn description(option: &Arg) -> String {
    let (help, _) = split_help(option);
    let mut sentences: Vec<_> = help.split("\n\n").map(prose).collect();

    let mut values = option.get_possible_values();
    values.retain(|value| !value.is_hide_set() && option.get_action().takes_values());
    if values.iter().any(|value| value.get_help().is_some()) {
        for value in values {
            let meaning = prose(&value.get_help().unwrap().to_string());
            sentences.push(format!("{}: {meaning}", code(value.get_name())));
        }
    } else if !values.is_empty() {
        sentences.push(format!("Values: {}.", code_list(values.iter().map(PossibleValue::get_name))));
    }
    sentences.join(" ")
}

/// Returns the help, and the default that it states.
fn split_help(option: &Arg) -> (String, Option<String>) {
    if matches!(option.get_action(), ArgAction::Help) {
        return ("Print the help. -h prints a summary".to_owned(), None);
    }

    let help = option.get_long_help().or(option.get_help()).unwrap().to_string();
    let Some((before, note)) = help.split_once(DEFAULT_NOTE) else { return (help, None) };
    let (default, after) = note.rsplit_once(']').unwrap();
    (format!("{}{after}", before.trim_end()), Some(default.to_owned()))
}
