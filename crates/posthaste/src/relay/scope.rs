//! The parts of a destination that can fail alone.

use std::hash::{DefaultHasher, Hash, Hasher};

/// A hash of a target's name. Two targets with the same hash would only share their health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct TargetId(u64);

impl TargetId {
    fn of(name: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// What a circuit, a pause or a piece of evidence applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) enum Scope {
    /// Every record of the destination.
    #[default]
    Destination,
    Target(TargetId),
}

impl Scope {
    /// The smallest scope of a record for which the publisher names this target.
    pub(crate) fn of(target: Option<&str>) -> Self {
        target.map_or(Self::Destination, |name| Self::Target(TargetId::of(name)))
    }

    /// The destination, and then this scope if it is a target.
    pub(crate) fn and_destination(self) -> impl Iterator<Item = Self> {
        std::iter::once(Self::Destination).chain(self.is_target().then_some(self))
    }

    pub(crate) fn target(self) -> Option<TargetId> {
        match self {
            Self::Destination => None,
            Self::Target(target) => Some(target),
        }
    }

    pub(crate) fn is_target(self) -> bool {
        self != Self::Destination
    }
}
