//! The parts of `posthaste demo`: producers, a destination that fails on purpose, and the audit at the end.

mod audit;
mod destination;
mod producers;
mod scenario;
mod shop;

pub(crate) use self::audit::Audit;
pub(crate) use self::producers::Parameters;
pub(crate) use self::scenario::{Outcome, Scenario};
pub(crate) use self::shop::Shop;

use std::hash::{DefaultHasher, Hash, Hasher};

/// A pseudorandom number from 0 to 1 that depends only on the arguments, so that a seed reproduces a run regardless of
/// thread scheduling.
fn seeded_fraction(seed: u64, input: impl Hash) -> f64 {
    let mut hasher = DefaultHasher::new();
    (seed, input).hash(&mut hasher);
    (hasher.finish() >> 11) as f64 / (1_u64 << 53) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeded_fractions_are_repeatable_and_uniform() {
        assert!((seeded_fraction(1, "a") - seeded_fraction(1, "a")).abs() < f64::EPSILON);
        let below = (0..10_000).filter(|number| seeded_fraction(7, number) < 0.1).count();
        assert!((800..1_200).contains(&below), "{below}");
    }
}
