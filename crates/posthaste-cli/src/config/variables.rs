//! Rejects unknown `POSTHASTE_` variables, because a misspelled setting would otherwise be ignored silently.

use std::collections::BTreeSet;

use clap::{ArgMatches, Command};

use super::destination::DESTINATION_VARIABLE;
use super::nearest::nearest;
use super::outboxes::{self, OUTBOX_VARIABLE};
use super::routing::Routing;
use crate::failure::Failure;

const PREFIX: &str = "POSTHASTE_";
/// Prefixes of the variables that tests set.
const TEST_PREFIXES: [&str; 3] = ["POSTHASTE_TEST_", "POSTHASTE_SEED", "POSTHASTE_FAILPOINT"];

/// Checks the name of every variable in the environment.
pub(super) fn check(
    command: &Command,
    matches: &ArgMatches,
    routing: &Routing,
    outboxes: &[String],
) -> Result<(), Failure> {
    // Destinations are for relays only; other commands may run in the same environment without their file.
    let has_destinations = matches!(matches.subcommand_name(), Some("relay" | "config" | "doctor"));
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let mut unknown: BTreeSet<_> = names
        .filter(|name| name.starts_with(PREFIX) && !is_foreign(name))
        .filter(|name| has_destinations || !name.starts_with(DESTINATION_VARIABLE))
        .filter(|name| has_destinations || !outboxes.is_empty() || !name.starts_with(OUTBOX_VARIABLE))
        .collect();

    // Each destination has about a hundred variables, so stop building names once all set variables are recognized.
    let mut known = Vec::new();
    for name in
        option_variables(command).into_iter().chain(routing.variables()).chain(outboxes::variables(outboxes))
    {
        if unknown.is_empty() {
            break;
        }
        unknown.remove(&name);
        known.push(name);
    }
    unknown.first().map_or(Ok(()), |name| Err(unknown_variable(name, &known, routing)))
}

/// The variables of all options of all commands.
fn option_variables(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(|option| option.get_env()?.to_str().map(str::to_owned));
    own.chain(command.get_subcommands().flat_map(option_variables)).collect()
}

/// Whether a variable belongs to a test or to Kubernetes. For a service named `posthaste`, Kubernetes sets variables
/// such as `POSTHASTE_SERVICE_HOST` and `POSTHASTE_PORT_9186_TCP` in every container.
fn is_foreign(name: &str) -> bool {
    TEST_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.ends_with("_SERVICE_HOST")
        || name.split('_').any(|word| word == "PORT")
}

fn unknown_variable(name: &str, known: &[String], routing: &Routing) -> Failure {
    let failure = Failure::bad_input(format!("there is no variable {name}"));
    let has_same_scope =
        |known: &&str| known.starts_with(DESTINATION_VARIABLE) == name.starts_with(DESTINATION_VARIABLE);
    let nearest = nearest(name, known.iter().map(String::as_str).filter(has_same_scope));
    if routing.is_empty() && name.starts_with(DESTINATION_VARIABLE) {
        let nearest = nearest.map(|nearest| format!("; the nearest variable for --to is {nearest}"));
        return failure
            .hint(format!("there are no destinations in [destinations]{}", nearest.unwrap_or_default()));
    }
    failure.suggest("variable", nearest)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn no_setting_is_classified_as_a_foreign_variable() {
        let known = option_variables(&Cli::command());
        assert!(known.len() > 30, "{known:?}");
        let destination = super::super::destination::keys("named");
        let all = known.into_iter().chain(destination.iter().map(|key| key.to_uppercase()));
        assert_eq!(all.filter(|name| is_foreign(name)).collect::<Vec<_>>(), Vec::<String>::new());
    }
}
