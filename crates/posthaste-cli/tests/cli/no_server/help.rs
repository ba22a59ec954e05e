//! The help: its groups of commands, the length of `-h`, and the notes beside defaults.

use std::fs;

use crate::support::{bare_command, isolated_command, run};

const MAX_SHORT_HELP_LINES: usize = 80;

/// The commands that a help text lists between its usage and its options, under any number of headings.
pub(crate) fn listed_commands(help: &str) -> Vec<&str> {
    let mut lines = help.lines().skip_while(|line| !line.starts_with("Usage:"));
    if !lines.next().unwrap().contains("<COMMAND>") {
        return Vec::new();
    }

    let entries = lines.take_while(|line| *line != "Options:").filter_map(|line| line.strip_prefix("  "));
    // A line that continues a description is indented further, so its first word is empty.
    let names: Vec<_> =
        entries.filter_map(|entry| entry.split(' ').next()).filter(|name| !name.is_empty()).collect();
    assert_eq!(names.last(), Some(&"help"), "{help}");
    names
}

fn help_at(columns: &str, arguments: &[&str]) -> String {
    let mut command = bare_command(arguments);
    command.env("COLUMNS", columns);
    run(command, b"").succeeded()
}

#[test]
fn each_form_of_the_top_level_help_groups_the_commands() {
    let mut texts = ["-h", "--help", "help"].map(|form| help_at("80", &[form])).to_vec();

    let mut with_variable = bare_command(&[]);
    with_variable.env("POSTHASTE_DATABASE_URL", "sqlite:outbox.db");
    for command in [bare_command(&[]), with_variable] {
        let result = run(command, b"");
        assert_eq!(result.code, 2, "{result:?}");
        texts.push(result.stderr);
    }

    let unwrapped = help_at("100", &["--help"]);
    for text in texts {
        assert!(text.contains("\nSet up:\n  init         Write posthaste.toml"), "{text}");
        assert_eq!(listed_commands(&text), listed_commands(&unwrapped));
    }
}

#[test]
fn every_short_help_fits_the_limit_and_refers_to_the_long_help() {
    fn check(path: &[&str]) {
        let arguments = [path, &["-h"]].concat();
        let texts = ["80", "90", "100"].map(|columns| help_at(columns, &arguments));
        for help in &texts {
            assert!(help.lines().count() <= MAX_SHORT_HELP_LINES, "{path:?} -h is too long:\n{help}");
            assert!(help.contains("--help` for all options"), "{help}");
        }

        for name in listed_commands(&texts[0]).into_iter().filter(|name| *name != "help") {
            check(&[path, &[name]].concat());
        }
    }

    check(&[]);
}

#[test]
fn the_help_says_where_setting_the_default_changes_behaviour() {
    for (form, option, effect) in [
        ("-h", "--retain", "makes --drain delete"),
        ("--help", "--retain", "makes --drain delete"),
        ("--help", "--idle-poll", "fixes the interval"),
        ("--help", "--settle-linger", "applies it to every result"),
        ("--help", "--table", "selects that one table"),
    ] {
        let help = help_at("100", &["relay", form]);
        let (_, entry) = help.split_once(&format!("\n      {option} <")).unwrap();
        let (description, _) = entry.split_once("[default:").unwrap();
        let description = description.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(description.contains(&format!("even to its default, {effect}")), "{form}: {description}");
    }
}

#[test]
fn misspelled_commands_and_rare_options_get_a_suggestion() {
    run(bare_command(&["realy"]), b"").failed_with(2, &["'relay'"]);
    run(bare_command(&["relay", "--window-row", "1"]), b"").failed_with(2, &["'--window-rows'"]);
}

#[test]
fn the_help_finds_the_manual_of_each_package() {
    for (binary, manual) in [
        ("tarball/posthaste", "tarball/docs"),
        ("posthaste/bin/posthaste", "posthaste/docs"),
        ("usr/bin/posthaste", "usr/share/doc/posthaste/docs"),
        ("target/release/posthaste", "docs"),
    ] {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let root = directory.path().canonicalize().unwrap();
        let binary = root.join(binary);
        fs::create_dir_all(binary.parent().unwrap()).unwrap();
        fs::hard_link(env!("CARGO_BIN_EXE_posthaste"), &binary).unwrap();

        let manual = root.join(manual);
        let names_manual = |arguments: &[&str]| {
            let help = run(isolated_command(&binary, arguments), b"").succeeded();
            let unwrapped = help.split_whitespace().collect::<Vec<_>>().join(" ");
            let (_, location) = unwrapped.split_once("The manual is in ").expect(&help);
            location == manual.to_str().unwrap()
        };

        fs::create_dir_all(manual.join("adr")).unwrap();
        assert!(!names_manual(&["--help"]), "another project's docs are not our manual");

        fs::write(manual.join("adr/lanes-and-leases.md"), "").unwrap();
        for arguments in [&["-h"][..], &["--help"], &["relay", "--help"], &["config", "route", "--help"]] {
            assert!(names_manual(arguments), "{arguments:?} of {}", binary.display());
        }
    }
}
