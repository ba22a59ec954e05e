//! Text that was copied from an env file, a console or the configuration of another client.
//!
//! The strings of other clients are refused with the URL to use. They are not interpreted, because they often do not say
//! which server they are for, and because their TLS defaults depend on the version of the driver.

mod dotnet;
mod stack_exchange;

use posthaste::Error;

use crate::invalid;
use crate::url::is_name;

/// Opening and closing quotes, including those that word processors and chat programs produce.
const QUOTES: [(char, char); 5] = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];

/// Removes the whitespace, byte order mark and matching quotes around a value that cannot begin with them, such as a URL.
/// It is not for passwords, which can.
pub fn unquote(text: &str) -> &str {
    let mut text = text.trim_matches(is_padding);
    while let Some(inner) = inside_quotes(text) {
        text = inner.trim_matches(is_padding);
    }
    text
}

/// Describes the characters that an env file, `echo` or `openssl` has probably added to a password.
pub fn stray_characters(password: &str) -> Option<&'static str> {
    let trimmed = password.trim_matches(is_padding);
    if inside_quotes(trimmed).is_some() {
        Some("quotes around it")
    } else if password.contains(['\r', '\n']) {
        Some("a line break")
    } else if trimmed != password {
        Some("whitespace or a byte order mark around it")
    } else {
        None
    }
}

fn inside_quotes(text: &str) -> Option<&str> {
    QUOTES.iter().find_map(|(open, close)| text.strip_prefix(*open)?.strip_suffix(*close))
}

/// Whitespace, a byte order mark or a zero-width space.
fn is_padding(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{feff}' | '\u{200b}')
}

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

/// Whether an error may repeat a host, user or database name. Other characters suggest that the text was split wrongly, so
/// the value could include a password.
fn is_plain(value: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || "-._".contains(c);
    (1..=253).contains(&value.len()) && value.chars().all(is_allowed)
}
