//! Chooses the configuration file: the one that `--config` names, or else that of the working directory.

use std::fs::{self, Metadata};
use std::io;
use std::path::PathBuf;

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::file::File;
use super::sources::{Source, SourcedValue};
use crate::failure::Failure;
use crate::warnings;

/// The file that `init` writes, and that other commands look for.
pub(crate) const FILE_NAME: &str = "posthaste.toml";

/// These commands use no existing outbox. `bench` must not put load on a database that the user has not named.
const WITHOUT_IMPLICIT_FILE: [&str; 3] = ["bench", "completions", "demo"];

/// The options that say where the database is.
const LOCATING_OPTIONS: [&str; 3] = ["config", "database_url", "database_url_file"];

/// Reads the configuration file, if there is one.
pub(super) fn read(matches: &ArgMatches) -> Result<Option<File>, Failure> {
    let command = matches.subcommand_name().unwrap_or_default();
    if command == "init" {
        // The variable may name the file that does not exist yet.
        if matches.value_source("config") == Some(ValueSource::CommandLine) {
            return Err(Failure::bad_input("init takes no --config")
                .hint("it writes posthaste.toml in the current directory"));
        }
        return Ok(None);
    }

    if let Some(path) = matches.get_one::<PathBuf>("config") {
        return File::read(path).map(Some);
    }
    let is_located = LOCATING_OPTIONS.iter().any(|option| is_given(matches, option));
    if is_located || WITHOUT_IMPLICIT_FILE.contains(&command) {
        return Ok(None);
    }
    read_implicit()
}

/// An empty variable counts as not set. An empty option does not, because a script has meant another database.
fn is_given(matches: &ArgMatches, option: &str) -> bool {
    let value = SourcedValue::find(matches, option, false);
    value.is_some_and(|value| value.source == Source::CommandLine || !value.text.is_empty())
}

fn read_implicit() -> Result<Option<File>, Failure> {
    match open_trusted() {
        Ok(None) => Ok(None),
        Ok(Some(handle)) => {
            warnings::add_note(format!("using {FILE_NAME} from the working directory"));
            File::read_implicit(FILE_NAME, handle).map(Some)
        }
        Err(error) => {
            warnings::add(format!(
                "{FILE_NAME} in the working directory is ignored: {error}; if you trust it, pass --config {FILE_NAME}"
            ));
            Ok(None)
        }
    }
}

/// Opens the file of the working directory, if it exists. It can name commands to run, so no other user may control it.
fn open_trusted() -> io::Result<Option<fs::File>> {
    // In a directory that the user may not search, there is no file to speak of.
    let Ok(entry) = fs::symlink_metadata(FILE_NAME) else { return Ok(None) };
    check_control(&entry)?;
    // Opening a pipe would wait for its writer.
    if !fs::metadata(FILE_NAME)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }

    // The entry may be a link, or may have been replaced since.
    let file = fs::File::open(FILE_NAME)?;
    check_control(&file.metadata()?)?;
    Ok(Some(file))
}

#[cfg(unix)]
fn check_control(metadata: &Metadata) -> io::Result<()> {
    use std::os::unix::fs::MetadataExt;

    const ROOT: u32 = 0;
    const WRITABLE_BY_OTHERS: u32 = 0o022;

    if ![ROOT, rustix::process::geteuid().as_raw()].contains(&metadata.uid()) {
        return Err(io::Error::other("another user owns it"));
    }
    // The permissions of a link have no meaning.
    if metadata.is_file() && metadata.mode() & WRITABLE_BY_OTHERS != 0 {
        return Err(io::Error::other("other users can write it, which chmod go-w prevents"));
    }
    Ok(())
}

#[cfg(not(unix))]
fn check_control(_: &Metadata) -> io::Result<()> {
    Err(io::Error::other("its owner cannot be checked on this system"))
}
