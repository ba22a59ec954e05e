//! Chooses an outbox from the configuration alone, for a command that has no database URL.

use posthaste_runtime::internal::Pattern;

use super::select::MAX_LISTED;
use crate::config::{Configuration, outbox_key};
use crate::failure::Failure;
use crate::output::name_list;

/// The name that the selected outbox has in routes and templates. `table` is the value of `--table`.
pub(crate) fn selected_name(table: &str, config: &Configuration) -> Result<String, Failure> {
    let names = &config.outbox_names;
    let is_explicit = |option| config.sources.is_on_command_line(option);
    let setting =
        |name: &str, key| config.sources.get(&outbox_key(name, key)).map(|value| value.text.as_str());

    let candidates: Vec<&str> = match config.outbox.as_deref() {
        Some(_) if is_explicit("table") && is_explicit("outbox") => {
            return Err(
                Failure::bad_input("--outbox and --table cannot be used together").hint("remove one of them")
            );
        }
        _ if is_explicit("table") => {
            names.iter().map(String::as_str).filter(|name| setting(name, "table") == Some(table)).collect()
        }
        Some(wanted) if names.iter().any(|name| name == wanted) => vec![wanted],
        Some(wanted) if could_be_found(wanted, table, config) => {
            // If a named outbox has this table in the global database, the relay uses that name instead of the
            // pattern's.
            let is_global = |name: &str| setting(name, "url").or(setting(name, "url_file")).is_none();
            let owner = names.iter().find(|name| is_global(name) && setting(name, "table") == Some(wanted));
            vec![owner.map_or(wanted, String::as_str)]
        }
        Some(wanted) => return Err(with_choices(&format!("there is no outbox {wanted:?}"), config)),
        None if config.outbox_patterns().is_empty() => names.iter().map(String::as_str).collect(),
        None => return Err(with_choices(NONE_SELECTED, config)),
    };
    match candidates[..] {
        [] => Ok(table.to_owned()),
        [only] => Ok(only.to_owned()),
        _ => Err(with_choices(NONE_SELECTED, config)),
    }
}

const NONE_SELECTED: &str = "this command works on one outbox, and none is selected";

/// Whether a relay could find an outbox of this name, in a database with or without schemas.
fn could_be_found(name: &str, table: &str, config: &Configuration) -> bool {
    if !config.has_outboxes() {
        return name == table || name.contains('.');
    }
    let matches =
        |text: &&str| Pattern::parse(text, name.contains('.')).is_ok_and(|it| it.matches_name(name));
    config.outbox_patterns().iter().any(matches)
}

fn with_choices(text: &str, config: &Configuration) -> Failure {
    let mut choices = config.outbox_names.clone();
    choices.extend(config.outbox_patterns().iter().map(|pattern| format!("a table that matches {pattern}")));

    Failure::bad_input(text).hint(if choices.is_empty() {
        "no outboxes are configured; pass the relay's --config or --outboxes, or use --table".to_owned()
    } else {
        format!("use --outbox NAME, with one of: {}", name_list(&choices, MAX_LISTED))
    })
}
