//! `posthaste config`, and its subcommand `check`, which validates a configuration and prints the effective settings.

pub(crate) mod route;

use clap::{Command, Subcommand};

use super::relay::{Plan, RelayArgs, describe_retries};
use crate::config::Configuration;
use crate::failure::{Failure, warn};
use crate::outboxes::{Outboxes, select};
use crate::output::Output;

#[derive(Debug, clap::Args)]
#[command(after_help = OVERVIEW)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: ConfigCommand,
}

impl Args {
    /// Whether the command works without a database URL and without secret files.
    pub(crate) fn is_offline(&self) -> bool {
        matches!(self.command, ConfigCommand::Route(_))
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Validate a relay's configuration, and print its settings with their sources
    Check(Box<Check>),
    /// Show the route that a message would take, and where each destination would send it
    Route(Box<route::Args>),
}

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Check {
    #[command(flatten)]
    pub(crate) settings: RelayArgs,
}

const OVERVIEW: &str = "\
Examples:
  posthaste config check
  posthaste config route --event-type order.paid";

const EXAMPLES: &str = "\
Takes the same file, variables and options as `posthaste relay`, and opens no connection. The output \
is a configuration file with secrets replaced by ***. It ends with what happens to a message that keeps failing.

Exits with code 2 if a key is unknown or a value is invalid.

Examples:
  posthaste config check --config posthaste.toml
  POSTHASTE_LEASE=5s posthaste config check --max-in-flight 64";

pub(crate) fn run(
    outboxes: &Outboxes,
    args: &Check,
    config: &Configuration,
    cli: &Command,
) -> Result<(), Failure> {
    config.outbox.iter().try_for_each(|name| select::check_name(outboxes, name))?;
    let settings = &args.settings;
    let plan = Plan::new(settings, config)?;
    outboxes.with(settings.database_settings()).check()?;
    plan.check_routes(outboxes)?;
    outboxes.names().iter().try_for_each(|name| plan.check_files(name))?;
    plan.validate(settings)?;
    crate::traces::check();
    if !config.has_destination() {
        warn("no destination is set, so a relay will not start without --to or POSTHASTE_TO");
    }
    for warning in plan.warnings().chain(config.route_warnings(&outboxes.names(), false)) {
        warn(&format!("{}; {}", warning.message, warning.fix.unwrap_or_default()));
    }

    let mut output = Output::new();
    config.print(&mut output, cli)?;
    output.line("")?;
    for line in describe_retries(settings, config) {
        output.line(format_args!("# {line}"))?;
    }
    Ok(output.finish()?)
}
