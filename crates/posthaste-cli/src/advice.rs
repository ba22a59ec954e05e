//! Makes every suggested command work on the outbox that this command examines.
//!
//! The libraries suggest commands without knowing how the outbox was selected. Whatever prints such a command passes it
//! through this module, which adds the options of the [`Selection`]. Doing that twice changes nothing.

use std::sync::{PoisonError, RwLock};

use posthaste::ops::shell_quote;

use crate::scope;

/// What precedes a command in a sentence.
pub(crate) const START: &str = "`posthaste ";
/// The options whose value is a destination's name, which may begin with a hyphen.
const NAME_OPTIONS: [&str; 3] = ["--destination", "--add-branch", "--remove-branch"];
/// What a suggested relay needs only if no file has its destinations.
const RELAY_PLACEHOLDERS: [&str; 2] = ["posthaste relay --to DESTINATION", "posthaste relay --config FILE"];

static SELECTION: RwLock<Selection> =
    RwLock::new(Selection { options: Vec::new(), is_many: false, has_destinations: false });

/// How this process has selected its outboxes.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    /// Each option with its value, without passwords.
    pub(crate) options: Vec<(&'static str, String)>,
    /// Whether these options leave several outboxes to choose from.
    pub(crate) is_many: bool,
    /// Whether the configuration file has the destinations.
    pub(crate) has_destinations: bool,
}

pub(crate) fn select(selection: Selection) {
    *SELECTION.write().unwrap_or_else(PoisonError::into_inner) = selection;
}

/// Completes a command. `outbox` names one of many, and defaults to that of the current task.
pub(crate) fn command(command: &str, outbox: Option<&str>) -> String {
    let outbox = outbox.map(str::to_owned).or_else(scope::name);
    SELECTION.read().unwrap_or_else(PoisonError::into_inner).complete(command, outbox.as_deref())
}

/// Completes each command in backticks, as [`command`] does.
pub(crate) fn text(text: &str, outbox: Option<&str>) -> String {
    replace_commands(text, |found| command(found, outbox))
}

/// Completes the commands in a text for the first of the outboxes that it applies to.
pub(crate) fn for_several(advice: &str, outboxes: &[&str]) -> String {
    let completed = text(advice, outboxes.first().copied());
    let is_for_first_only = outboxes.len() > 1 && completed != text(advice, None);
    if is_for_first_only { completed + " (likewise for the others)" } else { completed }
}

impl Selection {
    fn complete(&self, command: &str, outbox: Option<&str>) -> String {
        let needs_no_placeholder = self.has_destinations && RELAY_PLACEHOLDERS.contains(&command);
        let words = split_words(if needs_no_placeholder { "posthaste relay" } else { command });
        let (options, operands) =
            words.split_at(words.iter().position(|it| *it == "--").unwrap_or(words.len()));
        let has = |name: &str| options.iter().any(|word| word.split('=').next() == Some(name));
        // `posthaste = …` is a line for Cargo.toml.
        if has("--help") || words.get(1) == Some(&"=") {
            return command.to_owned();
        }

        // One relay serves all outboxes.
        let outbox =
            outbox.filter(|_| self.is_many && words.get(1) != Some(&"relay")).map(|name| ("--outbox", name));
        let is_decided = |name: &str| match name {
            "--table" | "--outbox" => has("--table") || has("--outbox"),
            "--outboxes" => has("--table") || has(name),
            _ => has(name),
        };

        let mut completed = join_words(options);
        let selected = self.options.iter().map(|(name, value)| (*name, value.as_str()));
        for (name, value) in selected.chain(outbox).filter(|(name, _)| !is_decided(name)) {
            completed.extend([
                " ",
                name,
                if value.starts_with('-') { "=" } else { " " },
                &shell_quote(value),
            ]);
        }
        completed.extend(operands.iter().flat_map(|word| [" ", word]));
        completed
    }
}

fn replace_commands(text: &str, replace: impl Fn(&str) -> String) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some(backtick) = rest.find(START) {
        let (before, command) = rest.split_at(backtick + 1);
        let Some(end) = find_unquoted(command, '`') else { break };
        result.extend([before, &replace(&command[..end]), "`"]);
        rest = &command[end + 1..];
    }
    result + rest
}

/// The words of a command, with their quotes.
fn split_words(mut command: &str) -> Vec<&str> {
    let mut words = Vec::new();
    while let Some(end) = find_unquoted(command, ' ') {
        words.push(&command[..end]);
        command = &command[end + 1..];
    }
    words.push(command);
    words
}

fn join_words(words: &[&str]) -> String {
    let mut command = words.first().copied().unwrap_or_default().to_owned();
    for pair in words.windows(2) {
        let looks_like_option = NAME_OPTIONS.contains(&pair[0]) && pair[1].starts_with('-');
        command.extend([if looks_like_option { "=" } else { " " }, pair[1]]);
    }
    command
}

/// Finds a character outside the quotes that [`shell_quote`] writes.
fn find_unquoted(text: &str, wanted: char) -> Option<usize> {
    let mut is_quoted = false;
    let mut has_escapes = true;
    let mut characters = text.char_indices();
    while let Some((index, character)) = characters.next() {
        match character {
            '\\' if has_escapes => _ = characters.next(),
            '\'' => {
                is_quoted = !is_quoted;
                has_escapes = !is_quoted || text[..index].ends_with('$');
            }
            _ if character == wanted && !is_quoted => return Some(index),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_get_the_options_that_they_lack() {
        let selection = Selection {
            options: vec![("--config", "a `b`.toml".into())],
            is_many: true,
            has_destinations: true,
        };
        let complete = |text: &str| replace_commands(text, |command| selection.complete(command, Some("-x")));
        let cases = [
            (
                "`posthaste list` or `posthaste explain`",
                "`posthaste list FILE OUTBOX` or `posthaste explain FILE OUTBOX`",
            ),
            ("`posthaste resume -- -a`", "`posthaste resume FILE OUTBOX -- -a`"),
            ("`posthaste cancel --destination -a`", "`posthaste cancel --destination=-a FILE OUTBOX`"),
            ("`posthaste migrate --table '`t`'`", "`posthaste migrate --table '`t`' FILE`"),
            (
                "`posthaste retry --error 'a -- --table b'`",
                "`posthaste retry --error 'a -- --table b' FILE OUTBOX`",
            ),
            (
                r"`posthaste retry --error $'\' --config '`",
                r"`posthaste retry --error $'\' --config ' FILE OUTBOX`",
            ),
            ("`posthaste relay --to DESTINATION`", "`posthaste relay FILE`"),
            ("`posthaste relay --help`", "`posthaste relay --help`"),
            ("`posthaste unterminated", "`posthaste unterminated"),
        ];
        for (text, expected) in cases {
            let expected = expected.replace("FILE", "--config 'a `b`.toml'").replace("OUTBOX", "--outbox=-x");
            assert_eq!(complete(text), expected);
            assert_eq!(complete(&expected), expected);
        }
    }
}
