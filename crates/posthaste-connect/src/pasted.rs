//! Text that was copied from an env file, a console or the configuration of another client.
//!
//! The strings of other clients are refused with the URL to use. They are not interpreted, because they often do not say
//! which server they are for, and because their TLS defaults depend on the version of the driver.

mod dotnet;
mod plain;
mod stack_exchange;

use posthaste::Error;
use posthaste::internal::quotes::QUOTES;
pub use posthaste::internal::quotes::{stray_characters, unquote};

use crate::invalid;
use crate::url::is_name;

/// Checks an [unquoted](unquote) database URL for text that is recognizably something else.
///
/// # Errors
/// Says what the text is, and what to write instead.
pub fn check_database(text: &str) -> Result<(), Error> {
    check_surroundings(text)?;
    match dotnet::Settings::recognize(text) {
        Some(settings) => Err(invalid(format!("{}; {}", dotnet::REFUSAL, settings.database_advice()))),
        None => Ok(()),
    }
}

/// As [`check_database`], for the URL of a destination.
///
/// # Errors
/// Says what the text is.
pub fn check_destination(text: &str) -> Result<(), Error> {
    check_surroundings(text)?;
    if let Some(url) = stack_exchange::equivalent_url(text) {
        return Err(invalid(format!(
            "it is a StackExchange.Redis (.NET) connection string, which is not supported; write {url}"
        )));
    }
    if dotnet::Settings::recognize(text).is_some() {
        return Err(invalid(format!("{}; write a URL", dotnet::REFUSAL)));
    }
    Ok(())
}

/// Refuses a URL that was copied with a part of its line.
fn check_surroundings(text: &str) -> Result<(), Error> {
    let is_client = |word: &str| matches!(word, "psql" | "mysql" | "mariadb" | "redis-cli");
    let problem = if QUOTES.iter().any(|(open, _)| text.starts_with(*open)) {
        "it begins with a quote, but does not end with the same one; remove the quotes and any text after them"
    } else if text.split_once('=').is_some_and(|(name, _)| is_url_variable(name)) {
        "it begins with the name of a variable; give only the URL after the equals sign"
    } else if text.split_once(' ').is_some_and(|(word, _)| is_client(word)) {
        "it is a command line; give only the URL"
    } else {
        return Ok(());
    };
    Err(invalid(problem))
}

fn is_url_variable(name: &str) -> bool {
    let name = name.trim_start_matches("export ").trim().to_ascii_uppercase();
    is_name(&name) && ["URL", "URI", "_DSN", "_TO"].iter().any(|suffix| name.ends_with(suffix))
}
