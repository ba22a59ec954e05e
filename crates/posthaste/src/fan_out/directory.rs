//! What an outbox has recorded about the addresses of its destinations.

use std::collections::BTreeSet;

use super::names::{AddressHash, COPIER, MARKER_PREFIX};
use crate::admin::Stats;
use crate::error::Error;
use crate::health::DEFAULT_DESTINATION;

/// The named destinations of an outbox, and every address that each has had.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    names: BTreeSet<String>,
    addresses: BTreeSet<(String, AddressHash)>,
}

impl Directory {
    /// Reads the statistics of the outbox alone.
    pub(crate) fn new(stats: &Stats) -> Self {
        let mut directory = Self::default();
        for name in stats.destinations.iter().map(|destination| destination.name.as_str()) {
            if let Some((destination, hash)) = AddressHash::parse_entry(name) {
                directory.insert(destination, hash);
            } else if ![COPIER, DEFAULT_DESTINATION].contains(&name) && !name.contains('@') {
                directory.names.insert(name.trim_start_matches(MARKER_PREFIX).to_owned());
            }
        }
        directory
    }

    /// Adds an address. Returns whether it is new.
    pub(crate) fn insert(&mut self, destination: &str, hash: AddressHash) -> bool {
        self.names.insert(destination.to_owned());
        self.addresses.insert((destination.to_owned(), hash))
    }

    /// Finds the destination of a relay without routes. A given name that this outbox does not know is ignored, because it may
    /// be meant for another outbox.
    ///
    /// # Errors
    /// The given name contradicts the address, so the relay would take another destination's messages.
    pub(crate) fn identify(&self, address: Option<&str>, given: Option<&str>) -> Result<Identity, Error> {
        let hash = address.map(AddressHash::of);
        let matching = self.addresses.iter().filter(|(_, recorded)| Some(*recorded) == hash);
        let matching: BTreeSet<_> = matching.map(|(name, _)| name.clone()).collect();
        let given = given.filter(|name| self.names.contains(*name));

        match (given, matching.first()) {
            (Some(given), Some(other)) if !matching.contains(given) => Err(Error::invalid_input(format!(
                "this relay calls its destination {given}, but has the address of {other}; correct or remove `--to-name` \
                 (`RelayBuilder::publisher_name` in Rust)"
            ))),
            (Some(given), _) => Ok(Identity::Known(given.to_owned())),
            (None, Some(only)) if matching.len() == 1 => Ok(Identity::Known(only.clone())),
            (None, Some(_)) => Ok(Identity::AnyOf(matching)),
            (None, None) => Ok(Identity::AnyOf(self.names.clone())),
        }
    }

    /// Whether one broker may receive the copies of both destinations. It may, unless their systems are known to differ.
    pub(crate) fn may_share_broker(&self, first: &str, second: &str) -> bool {
        let first = self.systems(first);
        let second = self.systems(second);
        first.is_empty() || second.is_empty() || !first.is_disjoint(&second)
    }

    /// Whether the destination has had an address of the same system as this one.
    pub(super) fn has_used_system(&self, destination: &str, address: &str) -> bool {
        self.systems(destination).contains(&AddressHash::of(address).system)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    fn systems(&self, destination: &str) -> BTreeSet<u32> {
        self.addresses.iter().filter(|(name, _)| name == destination).map(|(_, hash)| hash.system).collect()
    }
}

/// Which of an outbox's named destinations a relay without routes publishes to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Identity {
    /// The one with this name.
    Known(String),
    /// One of these, or none.
    AnyOf(BTreeSet<String>),
}

impl Identity {
    /// Whether the destination with this name may be the relay's.
    pub fn may_be(&self, destination: &str) -> bool {
        match self {
            Self::Known(name) => name == destination,
            Self::AnyOf(names) => names.contains(destination),
        }
    }

    /// The setting that identifies the destination, unless it is known.
    pub fn fix(&self) -> Option<String> {
        let Self::AnyOf(names) = self else { return None };
        let names = names.iter().map(String::as_str).collect::<Vec<_>>().join(" or ");
        Some(format!(
            "set `--to-name NAME` (`RelayBuilder::publisher_name` in Rust), where NAME is the name that the relay's \
             destination had in the latest routes: {names}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory() -> Directory {
        let mut directory = Directory::default();
        for (name, address) in [("a", "nats:1"), ("a", "nats:2"), ("b", "http:3"), ("c", "http:3")] {
            directory.insert(name, AddressHash::of(address));
        }
        directory.names.insert("d".to_owned());
        directory
    }

    #[test]
    fn a_destination_is_identified_by_its_name_or_by_an_address_that_no_other_has() {
        let known = |name: &str| Some(Identity::Known(name.to_owned()));
        let any_of = |names: &str| Some(Identity::AnyOf(names.chars().map(String::from).collect()));
        for (address, given, expected) in [
            (Some("nats:1"), None, known("a")),
            (Some("nats:2"), Some("unknown"), known("a")),
            (Some("nats:1"), Some("b"), None),
            (Some("http:3"), None, any_of("bc")),
            (Some("http:3"), Some("c"), known("c")),
            (Some("http:4"), None, any_of("abcd")),
            (Some("http:4"), Some("b"), known("b")),
            (None, Some("d"), known("d")),
            (None, Some("unknown"), any_of("abcd")),
        ] {
            assert_eq!(directory().identify(address, given).ok(), expected, "{address:?} {given:?}");
        }
    }

    #[test]
    fn only_destinations_of_different_known_systems_cannot_share_a_broker() {
        for (first, second, expected) in
            [("a", "b", false), ("b", "c", true), ("a", "d", true), ("d", "a", true)]
        {
            assert_eq!(directory().may_share_broker(first, second), expected, "{first} {second}");
        }
    }
}
