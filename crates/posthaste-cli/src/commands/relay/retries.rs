//! Says what a configuration does with a message that keeps failing.

use std::collections::BTreeMap;

use posthaste::{DEFAULT_DESTINATION, DeadPolicy, Finding};

use super::args::RelayArgs;
use crate::config::{Configuration, Destination};
use crate::output::name_list;

const MAX_LISTED: usize = 5;

/// The retry settings of the destinations that a relay serves.
pub(crate) struct Retries<'a> {
    settings: &'a RelayArgs,
    destinations: Vec<&'a Destination>,
}

impl<'a> Retries<'a> {
    pub(crate) fn new(settings: &'a RelayArgs, config: &'a Configuration) -> Self {
        let all = config.routing.unnamed.iter().chain(&config.routing.destinations);
        Self { settings, destinations: all.filter(|it| settings.serves(&it.name)).collect() }
    }

    /// Sentences about how long a message is retried, and what then happens to its key.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (label, destination) in self.groups(|it| Some(self.period(it))) {
            lines.push(format!(
                "{label}A message that fails while others succeed {}.",
                self.period(destination)
            ));
        }

        let key = match self.settings.on_dead() {
            DeadPolicy::Skip => "Its key goes on: later messages are published without it.",
            DeadPolicy::Park => "Its key is parked: later messages wait until you redrive or discard it.",
        };
        lines.push(format!("It then becomes a dead letter. {key}"));

        for (label, _) in self.groups(|it| self.settings.max_attempts(&it.args).map(drop)) {
            lines.push(format!(
                "{label}The grace period is off, so errors such as HTTP 401 use attempts even if every message fails. \
                 To keep grace_period, set retry_period instead of max_attempts."
            ));
        }
        lines
    }

    /// The warnings about keys that soon go on without a failing message.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        if self.settings.on_dead() == DeadPolicy::Park {
            return Vec::new();
        }

        let check =
            |destination: &Destination| self.settings.retry(&destination.args).posthaste_check_period();
        let mut warnings = Vec::new();
        for (label, destination) in self.groups(|it| Some(check(it)?.message)) {
            let Some(mut warning) = check(destination) else { continue };
            warning.message.insert_str(0, &label);
            warnings.push(warning);
        }
        warnings
    }

    /// Whether `max_attempts` makes the `grace_period` of a destination, or else that of `[relay]`, have no effect.
    pub(crate) fn ignores_grace_period(&self, destination: Option<&Destination>) -> bool {
        let has_limit = |destination: &Destination| self.settings.max_attempts(&destination.args).is_some();
        destination.map_or_else(|| self.destinations.iter().all(|it| has_limit(it)), has_limit)
    }

    fn period(&self, destination: &Destination) -> String {
        self.settings.retry(&destination.args).posthaste_describe()
    }

    /// Groups the destinations that have a key. Returns a prefix that names each group, and its first destination.
    fn groups<K: Ord>(&self, key: impl Fn(&Destination) -> Option<K>) -> Vec<(String, &Destination)> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for &destination in &self.destinations {
            if let Some(key) = key(destination) {
                groups.entry(key).or_default().push(destination);
            }
        }
        groups.into_values().map(|group| (label(&group), group[0])).collect()
    }
}

fn label(group: &[&Destination]) -> String {
    let names: Vec<_> = group.iter().map(|destination| destination.name.as_str()).collect();
    if names == [DEFAULT_DESTINATION] {
        String::new()
    } else {
        format!("{}: ", name_list(&names, MAX_LISTED))
    }
}
