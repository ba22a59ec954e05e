//! The command-line tool and standalone relay of Posthaste, a transactional outbox.
//!
//! [`cli`] parses the command line, a module of [`commands`] runs the command on a [`database`], and [`output`] prints
//! the result. [`failure`] defines error messages and exit codes.

mod cli;
mod commands;
mod config;
mod confirm;
mod database;
mod demo;
mod destinations;
mod durations;
mod escape;
mod failure;
mod health;
mod http;
mod incidents;
mod logging;
mod metrics;
mod ndjson;
mod numbers;
mod output;
mod progress;
mod service;
mod shutdown;
mod warnings;

use std::process::ExitCode;

use clap::error::{ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches};
use posthaste::internal::text::is_invisible;
use posthaste::ops::Action;
use posthaste_connect::redact;

use crate::cli::{Cli, Command};
use crate::commands::config::ConfigCommand;
use crate::config::{Configuration, ParseError};
use crate::database::{Settings, Target, has_password};
use crate::failure::{Failure, MAX_MESSAGE_BYTES, note, sanitize, warn};

fn main() -> ExitCode {
    posthaste::internal::text::redirect_warnings(warnings::add);
    let code = parse().map_or_else(|code| code, execute);
    warnings::print_as_text();
    code
}

fn execute(Parsed { cli, config, with_password }: Parsed) -> ExitCode {
    if config.sources.get("log_format").is_none_or(|format| format.text != "json") {
        warnings::print_as_text();
    }
    for (_, option, variable) in URL_OPTIONS.iter().filter(|(id, ..)| with_password.contains(id)) {
        let text = format!(
            "the password in {option} can be seen by other users of this machine; set {variable} instead"
        );
        warn(&text);
    }
    let target =
        Target { url: cli.global.database_url, table: cli.global.table, settings: Settings::default() };
    match run(&target, cli.command, &config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn run(target: &Target, command: Command, config: &Configuration) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start the runtime's threads: {error}")))?;
    let result = runtime.block_on(dispatch(target, command, config));
    // A thread that is blocked writing to a pipe must not delay the exit.
    runtime.shutdown_background();
    result
}

async fn dispatch(target: &Target, command: Command, config: &Configuration) -> Result<(), Failure> {
    match command {
        Command::Demo(args) => commands::demo::run(args).await,
        Command::Migrate(args) => commands::migrate::run(target, args).await,
        Command::Enqueue(args) => commands::enqueue::run(target, args).await,
        Command::Relay(args) => commands::relay::run(target, *args, config).await,
        Command::Config(args) => {
            let ConfigCommand::Check(check) = args.command;
            commands::config::run(target, &check, config, &Cli::command())
        }
        Command::Status(args) => commands::status::run(target, &args).await,
        Command::Ui(args) => commands::ui::run(target, args, config).await,
        Command::Doctor(args) => commands::doctor::run(target, &args, config).await,
        Command::Pause(args) => commands::pause::run(target, args, true).await,
        Command::Resume(args) => commands::pause::run(target, args, false).await,
        Command::List(args) => commands::list::run(target, args).await,
        Command::Show(args) => commands::show::run(target, args).await,
        Command::Explain(args) => commands::explain::run(target, args, config).await,
        Command::Cancel(args) => commands::repair::run(target, Action::Cancel, args).await,
        Command::Retry(args) => commands::repair::run(target, Action::Retry, args).await,
        Command::Replay(args) => commands::repair::run(target, Action::Replay, args).await,
        Command::Redrive(args) => commands::repair::run(target, Action::Redrive, args).await,
        Command::Discard(args) => commands::repair::run(target, Action::Discard, args.into()).await,
        Command::Purge(args) => commands::purge::run(target, args).await,
        Command::Cleanup(args) => commands::cleanup::run(target, args).await,
        Command::Partitions(args) => commands::partitions::run(target, args).await,
        Command::Bench(args) => commands::bench::run(target, args, config).await,
        Command::Completions(args) => commands::completions::run(&args, Cli::command()),
    }
}

/// The id, flag and variable of each option whose URL may contain a password.
const URL_OPTIONS: [(&str, &str, &str); 4] = [
    ("database_url", "--database-url", "POSTHASTE_DATABASE_URL"),
    ("listen_url", "--listen-url", "POSTHASTE_LISTEN_URL"),
    ("to", "--to", "POSTHASTE_TO"),
    ("bench_to", "--to", "POSTHASTE_BENCH_TO"),
];

/// The parsed command line.
struct Parsed {
    cli: Cli,
    config: Configuration,
    /// The ids of the options that have a password on the command line.
    with_password: Vec<&'static str>,
}

fn parse() -> Result<Parsed, ExitCode> {
    let arguments: Vec<_> = std::env::args_os().collect();
    let (matches, config) = match config::parse(&Cli::command(), &arguments) {
        Ok(parsed) => parsed,
        Err(ParseError::Usage(error)) => return Err(usage_error(&error)),
        Err(ParseError::Config(failure)) => return Err(failure.report()),
    };
    let mut cli = Cli::from_arg_matches(&matches).map_err(|error| usage_error(&error))?;
    cli.resolve(&config.sources).map_err(|failure| failure.report())?;
    let ids = URL_OPTIONS.iter().map(|(id, ..)| *id);
    let with_password = ids.filter(|id| shows_password(&matches, id)).collect();
    Ok(Parsed { cli, config, with_password })
}

/// Whether an option is set on the command line and contains a password.
fn shows_password(matches: &ArgMatches, id: &str) -> bool {
    // An error means that this command has no such option.
    let url = matches.try_get_one::<String>(id).ok().flatten();
    let is_on_command_line = || matches.value_source(id) == Some(ValueSource::CommandLine);
    url.is_some_and(|url| is_on_command_line() && has_password(url))
        || matches.subcommand().is_some_and(|(_, matches)| shows_password(matches, id))
}

/// Prints help, the version or a usage error. The error quotes the invalid argument, which may contain a password.
fn usage_error(error: &clap::Error) -> ExitCode {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            let _ = error.print();
            ExitCode::SUCCESS
        }
        _ if error.context().any(|(_, value)| is_unprintable(value)) => {
            note(&sanitize(&error.to_string()));
            ExitCode::from(2)
        }
        _ if has_password(&error.to_string()) => {
            note(redact(&error.to_string()).trim_end());
            ExitCode::from(2)
        }
        _ => {
            let _ = error.print();
            ExitCode::from(2)
        }
    }
}

fn is_unprintable(value: &ContextValue) -> bool {
    matches!(value, ContextValue::String(text) if text.len() > MAX_MESSAGE_BYTES || text.contains(is_invisible))
}
