//! The command line: global options and the list of commands.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::commands::{
    adopt, bench, cleanup, completions, config, demo, doctor, enqueue, explain, list, migrate, partitions,
    pause, purge, relay, repair, show, status, tail, ui,
};
use crate::config::{Configuration, Sources};
use crate::database::{Credentials, ListenArgs, Pools, Settings, Target};
use crate::failure::Failure;
use crate::numbers::connections;
use crate::outboxes::select::Reach;

/// A transactional outbox: publishes committed events at least once, in order per key.
#[derive(Debug, Parser)]
#[command(name = "posthaste", version, max_term_width = 100, arg_required_else_help = true)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,

    #[command(subcommand)]
    pub(crate) command: Command,
}

const EXAMPLES: &str = "\
Examples:
  posthaste demo                                       run a self-contained demo
  export POSTHASTE_DATABASE_URL=sqlite:outbox.db
  posthaste migrate                                    create the tables (and the SQLite file)
  posthaste enqueue --event-type order.created --payload '{\"id\":7}' --content-type application/json
  posthaste relay --to http://localhost:8080/events    publish messages to a webhook
  posthaste tail --payload                             watch new messages without taking them
  posthaste status                                     count ready, waiting and dead messages
  posthaste redrive --all                              requeue all dead letters
  posthaste status --outboxes 'tenant_*.outbox'        show one outbox per schema, unhealthy ones first

Exit codes:
  0  success
  1  database or destination failure, or the requested item was not found
  2  bad usage or bad input; nothing was changed";

/// Options that every command accepts.
#[derive(Debug, clap::Args)]
pub(crate) struct Global {
    #[arg(long, global = true, value_name = "URL", env = "POSTHASTE_DATABASE_URL", hide_env_values = true)]
    #[arg(help_heading = "Global options", allow_hyphen_values = true)]
    #[arg(help = "Database URL: sqlite:PATH, postgres://USER@HOST/DATABASE[?schema=SCHEMA] or \
     mysql://USER@HOST/DATABASE[?ssl-mode=MODE]. Use the environment variable if it contains a password")]
    pub(crate) database_url: Option<String>,

    /// Read the database URL from a file
    #[arg(long, global = true, value_name = "FILE", env = "POSTHASTE_DATABASE_URL_FILE")]
    #[arg(help_heading = "Global options")]
    database_url_file: Option<String>,

    /// A shell command that prints the database password, such as an IAM token. It runs for each new connection
    #[arg(long, global = true, value_name = "COMMAND", env = "POSTHASTE_DATABASE_PASSWORD_COMMAND")]
    #[arg(help_heading = "Global options", hide_env_values = true)]
    database_password_command: Option<String>,

    /// Outbox table name, or SCHEMA.TABLE on PostgreSQL and MySQL. Also the prefix of the side tables
    #[arg(long, global = true, value_name = "TABLE", default_value = "outbox", env = "POSTHASTE_TABLE")]
    #[arg(help_heading = "Global options")]
    pub(crate) table: String,

    /// Work on every outbox that matches [SCHEMA.]TABLE, with the wildcards * and ?, as in 'tenant_*.outbox'.
    /// Repeatable. The configuration file can also list outboxes as [outboxes.NAME]
    #[arg(long, global = true, value_name = "PATTERN", env = "POSTHASTE_OUTBOXES", value_delimiter = ',')]
    #[arg(help_heading = "Global options")]
    outboxes: Vec<String>,

    /// Work on only this one of many outboxes: its name in the configuration file, or its table if a pattern finds it
    #[arg(long, global = true, value_name = "NAME", env = "POSTHASTE_OUTBOX", allow_hyphen_values = true)]
    #[arg(help_heading = "Global options")]
    outbox: Option<String>,

    /// Maximum connections per database, which its outboxes share, from 2 to 1024
    /// [default: 16 with many outboxes]
    #[arg(long, global = true, value_name = "N", env = "POSTHASTE_MAX_CONNECTIONS", value_parser = connections)]
    #[arg(help_heading = "Global options", allow_hyphen_values = true)]
    max_connections: Option<usize>,

    /// Configuration file; see `posthaste config check --help`
    #[arg(long, global = true, value_name = "FILE", env = "POSTHASTE_CONFIG")]
    #[arg(help_heading = "Global options")]
    config: Option<PathBuf>,
}

impl Global {
    /// The outbox of `--database-url` and `--table`.
    pub(crate) fn target(self, config: &Configuration) -> Result<Target, Failure> {
        let credentials = Credentials {
            url_file: config.sources.file("database_url_file").map(PathBuf::from),
            password_command: config.sources.parse("database_password_command")?,
        };
        let pools = (config.has_outboxes() || self.max_connections.is_some())
            .then(|| Pools::new(self.max_connections));
        Ok(Target {
            url: self.database_url,
            table: self.table,
            settings: Settings::default(),
            credentials,
            pools,
        })
    }
}

impl Command {
    /// Which of several outboxes the command works on.
    pub(crate) fn reach(&self) -> Reach {
        match self {
            Self::Demo(_) | Self::Bench(_) | Self::Completions(_) => Reach::OwnTables,
            Self::Migrate(args) if args.prints() => Reach::One,
            Self::Adopt(_) | Self::Enqueue(_) => Reach::One,
            Self::Config(args) if args.is_offline() => Reach::OwnTables,
            Self::Config(_) => Reach::Configuration,
            Self::Migrate(_) | Self::Relay(_) | Self::Status(_) | Self::Ui(_) | Self::Doctor(_) => Reach::Set,
            Self::List(_) | Self::Tail(_) | Self::Show(_) | Self::Explain(_) => Reach::Reads,
            Self::Pause(args) | Self::Resume(args) => args.outboxes.reach(),
            Self::Cancel(args) | Self::Retry(args) | Self::Replay(args) | Self::Redrive(args) => {
                args.options.outboxes.reach()
            }
            Self::Discard(args) => args.repair.options.outboxes.reach(),
            Self::Purge(args) => args.options.outboxes.reach(),
            Self::Cleanup(args) => args.schedule.outboxes.reach(),
            Self::Partitions(args) => args.schedule.outboxes.reach(),
        }
    }

    /// The settings for `LISTEN`, if the command connects with them.
    pub(crate) fn listen_settings(&mut self) -> Option<&mut ListenArgs> {
        match self {
            Self::Relay(args) => Some(&mut args.settings.listen),
            Self::Doctor(args) => Some(&mut args.settings.listen),
            _ => None,
        }
    }
}

impl Cli {
    /// Loads the secrets that are configured as files, and validates dependent options.
    pub(crate) fn resolve(&mut self, sources: &Sources) -> Result<(), Failure> {
        if matches!(&self.command, Command::Config(args) if args.is_offline()) {
            return Ok(());
        }
        if let Some(url) = sources.secret("database_url", "database_url_file")? {
            self.global.database_url = Some(url);
        }
        match &mut self.command {
            Command::Relay(args) => args.settings.resolve(sources),
            Command::Config(config::Args { command: config::ConfigCommand::Check(check) }) => {
                check.settings.resolve(sources)
            }
            Command::Doctor(args) => args.settings.resolve(sources),
            Command::Ui(args) => args.server.resolve(),
            Command::Demo(args) if args.ui => args.server.resolve(),
            _ => Ok(()),
        }
    }
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a demo with injected failures and verify the delivery guarantees
    Demo(demo::Args),
    /// Create or upgrade the tables
    Migrate(migrate::Args),
    /// Forward an existing outbox table into this outbox, without changing its producers
    Adopt(Box<adopt::Args>),
    /// Enqueue one message, or many from newline-delimited JSON
    Enqueue(enqueue::Args),
    /// Publish messages until stopped, in order per key
    Relay(Box<relay::Args>),
    /// Check the configuration of a relay, or the route of a message
    Config(config::Args),
    /// Show how many messages are ready, waiting and dead, and which relays run
    Status(status::Args),
    /// Serve the web dashboard
    Ui(ui::Args),
    /// Check the database and the destinations, and suggest fixes
    Doctor(Box<doctor::Args>),
    /// Stop publishing to a destination, on all relays
    #[command(after_help = pause::PAUSE_HELP)]
    Pause(pause::Args),
    /// Resume a paused destination
    #[command(after_help = pause::RESUME_HELP)]
    Resume(pause::Args),
    /// Search for messages, or group dead letters by error
    List(list::Args),
    /// Print messages as they commit, without taking them
    Tail(tail::Args),
    /// Show one message with its headers and payload
    Show(show::Args),
    /// Explain why a message or a key is stuck, and how to resolve it
    Explain(explain::Args),
    /// Withdraw pending messages; redrive restores them
    #[command(after_help = repair::help::CANCEL)]
    Cancel(repair::Args),
    /// Make waiting messages due now
    #[command(after_help = repair::help::RETRY)]
    Retry(repair::Args),
    /// Publish processed messages again
    #[command(after_help = repair::help::REPLAY)]
    Replay(repair::Args),
    /// Make dead messages pending again
    #[command(after_help = repair::help::REDRIVE)]
    Redrive(repair::Args),
    /// Delete dead messages
    #[command(after_help = repair::help::DISCARD)]
    Discard(repair::DiscardArgs),
    /// Delete published messages by age or filter
    Purge(purge::Args),
    /// Delete old messages periodically, without a relay
    Cleanup(cleanup::Args),
    /// Create future partitions and drop expired ones (PostgreSQL, MySQL)
    Partitions(partitions::Args),
    /// Benchmark throughput and latency against a plain SQL baseline
    Bench(bench::Args),
    /// Print a shell completion script
    #[command(alias = "completion")]
    Completions(completions::Args),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn command_line_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_has_examples_and_every_option_has_help() {
        for command in Cli::command().get_subcommands() {
            let name = command.get_name();
            assert!(command.get_after_help().is_some(), "{name} has no examples");
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{name}: {} has no help", argument.get_id());
            }
        }
    }
}
