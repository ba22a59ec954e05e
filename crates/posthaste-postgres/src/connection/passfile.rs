//! libpq's password file.

use std::path::PathBuf;
use std::sync::OnceLock;

use tokio_postgres::Config;

use super::defaults;
use super::hosts::Server;

/// The usual default socket directories, which `localhost` also matches.
const DEFAULT_SOCKETS: [&str; 3] = ["/var/run/postgresql", "/run/postgresql", "/tmp"];

/// A password file as it was at its first use. A change results in a new target, and this one remains as the fallback.
pub(super) struct PasswordFile {
    pub(super) path: PathBuf,
    text: OnceLock<Option<String>>,
}

impl PasswordFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, text: OnceLock::new() }
    }

    pub(super) fn lookup(&self, server: &Server, config: &Config) -> Option<String> {
        let text = self.text.get_or_init(|| self.read()).as_ref()?;
        let (user, port) = (config.get_user()?, server.port.to_string());
        let for_host = |host: &str| find(text, [host, &port, config.get_dbname().unwrap_or(user), user]);
        let by_default_name = DEFAULT_SOCKETS.contains(&server.host.as_str()).then(|| for_host("localhost"));
        by_default_name.flatten().or_else(|| for_host(&server.host))
    }

    fn read(&self) -> Option<String> {
        let ignore = |reason: &str| tracing::warn!(file = %self.path.display(), "ignoring the password file: {reason}");
        let metadata = self.path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        #[cfg(unix)]
        if std::os::unix::fs::MetadataExt::mode(&metadata) & 0o077 != 0 {
            ignore("other users have access to it; run chmod 600");
            return None;
        }
        defaults::read(&self.path).inspect_err(|error| ignore(&error.to_string())).ok()
    }
}

/// The password of the first line that matches host, port, database and user.
fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    text.lines().filter(|line| !line.starts_with('#')).find_map(|mut line| {
        for value in wanted {
            let (field, rest) = split_field(line);
            line = rest.filter(|_| field == value || line.starts_with("*:"))?;
        }
        Some(split_field(line).0)
    })
}

/// Returns the first field, unescaped, and what follows its colon.
fn split_field(line: &str) -> (String, Option<&str>) {
    let (mut field, mut chars) = (String::new(), line.chars());
    while let Some(c) = chars.next() {
        match c {
            ':' => return (field, Some(chars.as_str())),
            '\\' => field.push(chars.next().unwrap_or(c)),
            _ => field.push(c),
        }
    }
    (field, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_wins() {
        let text =
            "# comment\nh:1:d:u\n\\*:*:*:*:star\n\\:\\:1:*:*:u:a\\:b\\\\:extra\r\n*:1:d:u:any\nh:1:d:u:late";
        assert_eq!(find(text, ["::1", "1", "d", "u"]).as_deref(), Some("a:b\\"));
        assert_eq!(find(text, ["h", "1", "d", "u"]).as_deref(), Some("any"));
        assert_eq!(find(text, ["h", "2", "d", "u"]), None);
    }
}
