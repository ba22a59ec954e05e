//! Generates `docs/reference/settings.md` from the keys of the configuration file and their options.

mod kinds;

use clap::{Arg, Args, Command, CommandFactory};
use posthaste_test_support::reference::{assert_current, code, table};

use super::option;
use crate::cli::Cli;
use crate::config::DestinationArgs;
use crate::config::schema::{KEYS, Key, ROUTE_KEYS, destination_variable, outbox_keys, outbox_variables};

const INTRODUCTION: &str = "\
# Settings

These are the keys of `posthaste.toml`. An option overrides a variable, and a variable overrides the file.
`posthaste config check` prints the result. See [Configuration](../relay.md#configuration) for the syntax.";

const OUTBOXES: &str = "\
## `[outboxes.NAME]`

Each table defines one of [many outboxes](../outboxes.md). These keys have no options.
An outbox with its own URL [does not inherit every default](../adr/many-outboxes.md#settings-of-a-named-outbox).";

const DESTINATIONS: &str = "\
## `[destinations.NAME]`

Each table defines a destination, and `init` writes `[destinations.main]`. The option for a key is
`--set destinations.NAME.KEY=VALUE`. In a variable, write the name in upper case, with `_` for `-` and `.`.
A destination also takes the [keys of its kind](#keys-by-kind-of-destination).";

const ROUTES: &str = "\
## `[[routes]]`

A message takes the first [route](../relay.md#several-destinations) that it matches. In a pattern, `*` matches any text
and `?` matches one character. `--route` or `POSTHASTE_ROUTE` replaces all routes. `init` writes none, because a single
destination needs none.";

const NO_DEFAULT: &str = "not set";

/// A table of the file whose keys have options: an overview, and then a section for each key.
fn with_options(keys: &[Key], program: &Command) -> Vec<String> {
    let mut rows = Vec::new();
    let mut sections = Vec::new();
    for key in keys {
        let option = key.find_option(program).unwrap();
        rows.push([
            format!("[`{0}`](#{0})", key.name),
            code(option::name(option)),
            option::variable(option).unwrap_or_else(|| "none".to_owned()),
            default(option),
        ]);
        sections.push(format!("### `{}`\n\n{}", key.name, option::description(option)));
    }

    let heading = format!("## `[{}]`", keys[0].table);
    let overview = table(["Key", "Option", "Variable", "Default"], rows);
    [vec![heading, overview], sections].concat()
}

fn default(option: &Arg) -> String {
    option::default(option).unwrap_or_else(|| NO_DEFAULT.to_owned())
}

fn inherited(table: &str, name: &str) -> String {
    assert!(KEYS.iter().any(|key| key.table == table && key.name == name), "{name} needs a description");
    format!("[as in `[{table}]`](#{name})")
}

fn named_outboxes() -> Vec<String> {
    let names = ["NAME".to_owned()];
    let keys = outbox_keys().zip(outbox_variables(&names));
    let rows = keys.map(|(key, variable)| [code(key.name), code(variable), inherited(key.table, key.name)]);
    vec![OUTBOXES.to_owned(), table(["Key", "Variable", "Default"], rows)]
}

fn named_destinations() -> Vec<String> {
    let mut rows = Vec::new();
    let mut descriptions = Vec::new();
    for option in DestinationArgs::augment_args(Command::new("destination")).get_arguments() {
        let key = option.get_id().as_str();
        // A key without its own help overrides the relay's key of the same name.
        let default = if option.get_help().is_some() {
            descriptions.push(format!("- `{key}`: {}", option::description(option)));
            default(option)
        } else {
            inherited("relay", key)
        };
        rows.push([code(key), code(destination_variable("NAME", key)), default]);
    }

    let overview = table(["Key", "Variable", "Default"], rows);
    vec![DESTINATIONS.to_owned(), overview, descriptions.join("\n")]
}

fn routes() -> Vec<String> {
    let row = |key: &str| {
        let (meaning, default) = match key {
            "header.NAME" => ("A pattern for that header. The name ignores case.", "any"),
            "outbox" => ("A pattern for the name of the outbox", "any"),
            "event_type" => ("A pattern for the event type", "any"),
            "aggregate_type" => ("A pattern for the aggregate type", "any"),
            "to" => {
                ("The name of a destination, or a list of names for [fan-out](../fan-out.md)", "required")
            }
            _ => panic!("{key} needs a description"),
        };
        [code(key), meaning.to_owned(), default.to_owned()]
    };
    let rows = ROUTE_KEYS.into_iter().chain(["header.NAME"]).map(row);
    vec![ROUTES.to_owned(), table(["Key", "Meaning", "Default"], rows)]
}

#[test]
fn the_reference_page_of_the_settings_is_current() {
    let mut program = Cli::command();
    program.build();

    let mut blocks = vec![INTRODUCTION.to_owned()];
    for keys in KEYS.chunk_by(|first, second| first.table == second.table) {
        blocks.extend(with_options(keys, &program));
    }
    blocks.extend(named_outboxes());
    blocks.extend(named_destinations());
    blocks.extend(routes());
    blocks.extend(kinds::sections());

    assert_current("settings.md", &blocks);
}
