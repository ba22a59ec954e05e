//! The mapping from the configuration file's keys to command-line options.

use clap::{Arg, Command};

/// A key of the file, with its table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Key {
    pub(crate) table: &'static str,
    pub(crate) name: &'static str,
    /// The id of the option.
    pub(crate) option: &'static str,
}

const fn key(table: &'static str, name: &'static str, option: &'static str) -> Key {
    Key { table, name, option }
}

const fn relay(name: &'static str) -> Key {
    key("relay", name, name)
}

const fn migrate(name: &'static str) -> Key {
    key("migrate", name, name)
}

/// All keys, in the order in which they are printed.
pub(crate) const KEYS: &[Key] = &[
    key("database", "url", "database_url"),
    key("database", "url_file", "database_url_file"),
    key("database", "password_command", "database_password_command"),
    key("database", "table", "table"),
    key("database", "outboxes", "outboxes"),
    key("database", "max_connections", "max_connections"),
    key("database", "listen_url", "listen_url"),
    key("database", "listen_url_file", "listen_url_file"),
    key("database", "no_listen", "no_listen"),
    migrate("add"),
    migrate("payload"),
    migrate("partition"),
    migrate("lanes"),
    migrate("wake_trigger"),
    relay("name"),
    relay("to"),
    relay("to_file"),
    relay("to_name"),
    relay("serve"),
    relay("send_position"),
    relay("max_in_flight"),
    relay("fixed_concurrency"),
    relay("window_rows"),
    relay("window_bytes"),
    relay("settle_batch"),
    relay("settle_linger"),
    relay("lease"),
    relay("publish_timeout"),
    relay("drain_timeout"),
    relay("poll_interval"),
    relay("idle_poll"),
    relay("upkeep_every"),
    relay("fail_fast"),
    relay("retry_period"),
    relay("max_attempts"),
    relay("retry_backoff"),
    relay("retry_base"),
    relay("retry_cap"),
    relay("grace_period"),
    relay("on_dead"),
    relay("retain"),
    relay("keep_idempotency_keys"),
    relay("keep_inbox"),
    key("http", "listen", "http"),
    key("http", "count_every", "count_every"),
    key("log", "format", "log_format"),
    key("log", "level", "log_level"),
];

/// Whether an option belongs to a key that takes a list.
pub(super) fn is_list(option: &str, cli: &Command) -> bool {
    let key = KEYS.iter().find(|key| key.option == option);
    key.and_then(|key| key.find_option(cli)?.get_value_delimiter()).is_some()
}

impl Key {
    /// `table.name`.
    pub(crate) fn path(&self) -> String {
        format!("{}.{}", self.table, self.name)
    }

    pub(super) fn is_for_migrate(&self) -> bool {
        self.table == "migrate"
    }

    /// The commands that take the key's option, unless that is global.
    pub(super) fn commands(&self) -> Vec<&'static [&'static str]> {
        if self.is_for_migrate() {
            return vec![&["migrate"]];
        }
        let mut commands: Vec<&[&str]> =
            vec![&["relay"], &["doctor"], &["config", "check"], &["config", "route"]];
        if self.name == "keep_inbox" {
            commands.push(&["cleanup"]);
        }
        commands
    }

    /// The key's option, among the global options and those of its command.
    pub(crate) fn find_option<'a>(&self, cli: &'a Command) -> Option<&'a Arg> {
        let command = if self.is_for_migrate() { "migrate" } else { "relay" };
        let own = cli.find_subcommand(command).into_iter().flat_map(Command::get_arguments);
        cli.get_arguments().chain(own).find(|option| option.get_id() == self.option)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    /// Options that control one invocation and have no key.
    const INVOCATION_OPTIONS: [&str; 12] = [
        "once", "drain", "for_time", "verbose", "quiet", "help", "version", "config", "set", "route",
        "outbox", "strict",
    ];

    #[test]
    fn every_option_of_the_relay_has_a_key_and_a_variable() {
        let mut cli = Cli::command();
        cli.build();
        let relay = cli.find_subcommand("relay").unwrap();
        let settings: BTreeSet<_> = relay
            .get_arguments()
            .filter(|option| !INVOCATION_OPTIONS.contains(&option.get_id().as_str()))
            .map(|option| option.get_id().as_str())
            .collect();
        let keys: BTreeSet<_> =
            KEYS.iter().filter(|key| !key.is_for_migrate()).map(|key| key.option).collect();
        assert_eq!(settings, keys);
        for id in settings {
            let option = relay.get_arguments().find(|option| option.get_id() == id).unwrap();
            let long = option.get_long().unwrap();
            let variable = format!("POSTHASTE_{}", long.to_uppercase().replace('-', "_"));
            assert_eq!(option.get_env().and_then(|name| name.to_str()), Some(variable.as_str()), "{id}");
        }
    }

    #[test]
    fn keys_are_unique() {
        let paths: BTreeSet<_> = KEYS.iter().map(Key::path).collect();
        assert_eq!(paths.len(), KEYS.len());
    }
}
