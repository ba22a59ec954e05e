//! Recognizes the `Name=value;Name=value` strings of .NET, ODBC and PHP's PDO.

use super::plain::is_plain;
use crate::{Engine, Parameters, choose, keywords};

pub(super) const REFUSAL: &str =
    "it is a .NET, ODBC or PDO connection string (settings separated by semicolons), which is not supported";

const HOST: &[&str] = &["host", "server", "servername", "hostname", "datasource", "address", "filename"];
const PORT: &[&str] = &["port"];
const USER: &[&str] = &["username", "user", "userid", "uid"];
const PASSWORD: &[&str] = &["password", "pwd"];
const DATABASE: &[&str] = &["database", "dbname", "db", "initialcatalog"];
const DRIVER: &[&str] = &["driver", "provider", "dsn"];
const SSL_MODE: &[&str] = &["sslmode"];
const KNOWN: [&[&str]; 7] = [HOST, PORT, USER, PASSWORD, DATABASE, DRIVER, SSL_MODE];

/// The TLS modes of other drivers, with their names in a PostgreSQL URL and in a MySQL URL.
const SSL_MODES: &[(&str, (&str, &str))] = &[
    ("none", ("disable", "DISABLED")),
    ("disable", ("disable", "DISABLED")),
    ("disabled", ("disable", "DISABLED")),
    ("allow", ("allow", "PREFERRED")),
    ("prefer", ("prefer", "PREFERRED")),
    ("preferred", ("prefer", "PREFERRED")),
    ("require", ("require", "REQUIRED")),
    ("required", ("require", "REQUIRED")),
    ("verify-ca", ("verify-ca", "VERIFY_CA")),
];
const STRICTEST_SSL_MODE: (&str, &str) = ("verify-full", "VERIFY_IDENTITY");

/// The settings of such a string. Their names have no spaces.
pub(super) struct Settings(Parameters);

impl Settings {
    /// Returns `None` for a URL, a Go DSN or a libpq string, even if its password contains semicolons.
    pub(super) fn recognize(text: &str) -> Option<Self> {
        let settings = match text.split_once(':') {
            Some((driver @ ("pgsql" | "mysql" | "odbc"), rest)) if Engine::detect(text).is_none() => {
                let mut settings = Self::split(rest)?;
                settings.0.set_default("driver", driver);
                settings
            }
            _ => Self::split(text)?,
        };

        let known = KNOWN.iter().filter(|names| settings.get(names).is_some()).count();
        let has_host = settings.get(HOST).is_some_and(|host| !host.contains('='));
        let is_list = has_foreign_name(&settings.0) || (has_host && known > 1);
        (is_list && !is_libpq(text)).then_some(settings)
    }

    /// Reads settings up to the first malformed one. Returns `None` if the text does not begin with a setting.
    fn split(text: &str) -> Option<Self> {
        let first = split_setting(text)?;
        let mut parameters = Parameters::default();
        for (name, value, _) in std::iter::successors(Some(first), |(_, _, rest)| split_setting(rest)) {
            parameters.push(&name.replace(' ', ""), value);
        }
        Some(Self(parameters))
    }

    fn get(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.0.get(name))
    }

    /// A value that an error may repeat.
    fn plain(&self, names: &[&str]) -> Option<&str> {
        self.get(names).filter(|value| is_plain(value))
    }

    /// Advises the URL to use, without the password.
    pub(super) fn database_advice(&self) -> String {
        let driver = self.get(DRIVER).unwrap_or_default().to_ascii_lowercase();
        if let Some(path) = self.sqlite_path(&driver) {
            return format!("write sqlite:{path}");
        }

        let urls = match self.engine(&driver) {
            Some(engine) => self.url(engine),
            None => format!("{} or {}", self.url(Engine::Postgres), self.url(Engine::MySql)),
        };
        format!("write {urls} and see docs/connecting.md for other settings")
    }

    fn sqlite_path(&self, driver: &str) -> Option<&str> {
        let path = if driver.contains("sqlite") {
            self.get(DATABASE).or(self.get(HOST))?
        } else if [USER, DATABASE, PORT].iter().all(|names| self.get(names).is_none()) {
            self.get(&["datasource", "filename"])?
        } else {
            return None;
        };
        Some(if path.trim_start_matches('/').split('/').all(is_plain) { path } else { "PATH" })
    }

    /// The drivers of both engines accept the same names, so only a driver's name or a default port tells them apart.
    fn engine(&self, driver: &str) -> Option<Engine> {
        match self.get(PORT) {
            _ if driver.contains("postgres") || driver.contains("pgsql") => Some(Engine::Postgres),
            _ if driver.contains("mysql") || driver.contains("mariadb") => Some(Engine::MySql),
            Some("5432") => Some(Engine::Postgres),
            Some("3306") => Some(Engine::MySql),
            _ => None,
        }
    }

    fn url(&self, engine: Engine) -> String {
        let user = self.plain(USER).unwrap_or("USER");
        let password = if self.get(PASSWORD).is_some() { ":***" } else { "" };
        let host = self.plain(HOST).unwrap_or("HOST");
        let port = self.plain(PORT).map_or_default(|port| format!(":{port}"));
        let database = self.plain(DATABASE).unwrap_or("DATABASE");

        let modes =
            self.get(SSL_MODE).map(|mode| choose("sslmode", mode, SSL_MODES).unwrap_or(STRICTEST_SSL_MODE));
        let (scheme, query) = match engine {
            Engine::Postgres => ("postgres", modes.map(|(mode, _)| format!("?sslmode={mode}"))),
            Engine::MySql => ("mysql", modes.map(|(_, mode)| format!("?ssl-mode={mode}"))),
        };
        format!("{scheme}://{user}{password}@{host}{port}/{database}{}", query.unwrap_or_default())
    }
}

/// Whether a server or a driver is given by a name that libpq does not have.
fn has_foreign_name(parameters: &Parameters) -> bool {
    HOST.iter().chain(DRIVER).any(|name| *name != "host" && parameters.get(name).is_some())
}

/// Whether the text is a libpq string whose semicolons are parts of its values.
fn is_libpq(text: &str) -> bool {
    let Ok(parameters) = Parameters::from_keywords(text) else { return false };
    let Some((first_name, rest)) = keywords::split_keyword(text) else { return false };
    if has_foreign_name(&parameters) {
        return false;
    }

    let first_word = rest.split_whitespace().next().unwrap_or_default();
    if first_word.starts_with('\'') || !first_word.contains(';') {
        return true;
    }

    let is_free_text = |name: &str| matches!(name, "password" | "application_name" | "options");
    match parameters.get("host") {
        Some(host) => !host.contains(';') && is_free_text(&first_name.to_ascii_lowercase()),
        // The host may be in a variable, so only libpq's lowercase spelling tells the two forms apart.
        None => is_free_text(first_name),
    }
}

/// Splits off the first setting. Returns its name, its value without quotes or braces, and the rest.
fn split_setting(text: &str) -> Option<(&str, &str, &str)> {
    let (name, rest) = text.split_once('=')?;
    let name = name.trim_matches(|c: char| c == ';' || c.is_whitespace());
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || " -_".contains(c)) {
        return None;
    }

    let rest = rest.trim_start();
    let (value, rest) = match rest.chars().next() {
        Some('{') => split_quoted(&rest[1..], '}'),
        Some(quote @ ('"' | '\'')) => split_quoted(&rest[1..], quote),
        _ => rest.split_once(';').unwrap_or((rest, "")),
    };
    Some((name, value.trim(), rest))
}

/// Splits at the closing quote, where a doubled quote is an escape. The rest is empty unless a semicolon follows.
fn split_quoted(text: &str, close: char) -> (&str, &str) {
    let mut characters = text.char_indices().peekable();
    while let Some((at, character)) = characters.next() {
        if character == close && characters.next_if(|(_, next)| *next == close).is_none() {
            let rest = text[at + 1..].trim_start().strip_prefix(';');
            return (&text[..at], rest.unwrap_or_default());
        }
    }
    (text, "")
}
