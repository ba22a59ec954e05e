//! Who has run a command.

/// The operating system's user and host, for the messages' histories.
pub(super) fn author() -> String {
    let user = whoami::username().unwrap_or_else(|_| "unknown".to_owned());
    match whoami::hostname() {
        Ok(host) => format!("{user}@{host}"),
        Err(_) => user,
    }
}
