//! Generates `docs/reference/commands.md` from the definition of the command line.

use std::collections::{BTreeMap, HashMap};

use clap::{Arg, Command, CommandFactory};
use posthaste_test_support::reference::{assert_current, code, code_list, prose, table};

use super::option;
use crate::cli::Cli;
use crate::help::GROUPS;

const INTRODUCTION: &str = "\
# Commands

This page has the text of `posthaste COMMAND --help`. [Settings](settings.md) lists the options that the configuration
file can also set. Every command takes the [global options](#posthaste).";

/// Replaces the list of destinations in the relay's help, which depends on the features of the build.
const DESTINATION_KEYS: &str = "The keys for --set are in docs/reference/settings.md.";

/// A command that shares at least this many options with an earlier one only names them.
const MIN_SHARED_OPTIONS: usize = 10;

type Row = [String; 2];

#[derive(Default)]
struct Page {
    blocks: Vec<String>,
    /// The first command that has each row in its table of options.
    owners: HashMap<Row, String>,
}

impl Page {
    fn add_command(&mut self, path: &str, command: &Command) {
        let level = path.split(' ').count().max(2);
        self.blocks.push(format!("{} {path}", "#".repeat(level)));
        self.blocks.push(prose(&command.get_long_about().or(command.get_about()).unwrap().to_string()));

        let aliases = code_list(command.get_visible_aliases());
        if !aliases.is_empty() {
            self.blocks.push(format!("It is also named {aliases}."));
        }
        let usage = command.clone().bin_name(path).render_usage().to_string();
        self.blocks.push(format!("```text\n{usage}\n```"));

        let is_program = !path.contains(' ');
        let visible = command.get_arguments().filter(|option| !option.is_hide_set());
        let own = visible.filter(|option| is_program || !option.is_global_set() && option.get_id() != "help");
        self.add_options(path, own);

        if let Some(details) = command.get_after_long_help().or(command.get_after_help()) {
            self.add_details(&details.to_string().replace(&crate::destinations::help(), DESTINATION_KEYS));
        }
        for inner in subcommands(command) {
            self.add_command(&format!("{path} {}", inner.get_name()), inner);
        }
    }

    fn add_options<'a>(&mut self, path: &str, options: impl Iterator<Item = &'a Arg>) {
        let mut options: Vec<_> = options.collect();

        let mut shared = BTreeMap::<_, Vec<_>>::new();
        for option in &options {
            if let Some(owner) = self.owners.get(&row(option)) {
                shared.entry(owner.clone()).or_default().push(option::name(option));
            }
        }
        shared.retain(|_, names| names.len() >= MIN_SHARED_OPTIONS);
        options.retain(|option| !shared.values().any(|names| names.contains(&option::name(option))));

        for option in &options {
            self.owners.entry(row(option)).or_insert_with(|| path.to_owned());
        }
        self.add_tables(&options);
        for (owner, names) in shared {
            self.blocks.push(format!("It takes these options of {}: {}.", link(&owner), code_list(names)));
        }
    }

    /// Adds a table for each heading of the help.
    fn add_tables(&mut self, options: &[&Arg]) {
        let mut headings = Vec::new();
        for heading in options.iter().map(|option| option.get_help_heading()) {
            if !headings.contains(&heading) {
                headings.push(heading);
            }
        }
        headings.sort_by_key(Option::is_some);

        for heading in headings {
            self.blocks.extend(heading.map(title));
            let members = options.iter().filter(|option| option.get_help_heading() == heading);
            self.blocks.push(table(["Option", "Description"], members.copied().map(row)));
        }
    }

    /// Adds the text that follows the options in the help.
    fn add_details(&mut self, details: &str) {
        for paragraph in details.split("\n\n") {
            let lines: Vec<_> = paragraph.lines().collect();
            for group in lines.chunk_by(|first, second| first.starts_with(' ') == second.starts_with(' ')) {
                self.blocks.push(block(group));
            }
        }
    }
}

/// Converts lines of help that are all indented, or all not. Indented lines are code unless they are sentences.
fn block(lines: &[&str]) -> String {
    let text = lines.join("\n");
    if !text.starts_with(' ') {
        return match text.strip_suffix(':') {
            Some(heading) if !heading.contains(',') && !heading.contains(". ") => title(heading),
            _ => prose(&text),
        };
    }
    if lines.iter().all(|line| line.ends_with('.') && !line.trim().contains("  ")) {
        return prose(&text);
    }

    let unindented: Vec<_> = lines.iter().map(|line| line.strip_prefix("  ").unwrap_or(line)).collect();
    format!("```text\n{}\n```", unindented.join("\n"))
}

fn title(text: &str) -> String {
    format!("**{}**", prose(text).trim_end_matches('.'))
}

fn row(option: &Arg) -> Row {
    let mut names = vec![option.to_string()];
    names.extend(option.get_short().map(|letter| format!("-{letter}")));
    names.extend(option.get_visible_aliases().into_iter().flatten().map(|alias| format!("--{alias}")));

    let mut sentences = vec![option::description(option)];
    if option.get_action().takes_values() {
        sentences.extend(option::default(option).map(|value| format!("Default: {value}.")));
    }
    sentences.extend(option::variable(option).map(|name| format!("Variable: {name}.")));

    [code_list(names), sentences.join(" ")]
}

fn subcommands(command: &Command) -> Vec<&Command> {
    let mut commands: Vec<_> = command.get_subcommands().filter(|inner| inner.get_name() != "help").collect();
    // The demo comes last, so that the options that it borrows are described under `ui` and `relay`.
    commands.sort_by_key(|inner| inner.get_name() == "demo");
    commands
}

fn link(path: &str) -> String {
    format!("[{}](#{})", code(path.trim_start_matches("posthaste ")), path.replace(' ', "-"))
}

fn overview() -> String {
    let entry = |name: &&str| if *name == "help" { code(name) } else { link(&format!("posthaste {name}")) };
    let rows = GROUPS.iter().map(|(task, names)| {
        let entries: Vec<_> = names.iter().map(entry).collect();
        [(*task).to_owned(), entries.join(", ")]
    });
    table(["Task", "Commands"], rows)
}

#[test]
fn the_reference_page_of_the_commands_is_current() {
    let mut program = Cli::command();
    program.build();

    let mut page = Page { blocks: vec![INTRODUCTION.to_owned(), overview()], ..Page::default() };
    page.add_command("posthaste", &program);
    assert_current("commands.md", &page.blocks);
}
