//! Retry backoff and attempt limits.

use std::time::Duration;

use crate::diagnostics::Finding;
use crate::error::Error;
use crate::glob::Glob;
use crate::internal::backoff::exponential;
use crate::internal::text::human;
use crate::validate::MAX_DELAY;

/// The default bound of the first delay.
pub(crate) const DEFAULT_BASE: Duration = Duration::from_secs(1);
/// Retries that end sooner than this do not outlast a bad deployment.
const SHORT_PERIOD: Duration = Duration::from_mins(1);
/// Stores count attempts in a signed 32-bit column.
const MAX_DERIVED_ATTEMPTS: u32 = 1 << 30;

/// The backoff and attempt limit for failed publishes.
///
/// The default is exponential backoff from 1 s to 5 min with full jitter. A record is dead-lettered after 5 attempts,
/// which take less than 15 s. Set a [`retry_period`](Self::retry_period) to outlast a fault of the receiver.
///
/// ```
/// use std::time::Duration;
/// use posthaste::RetryPolicy;
///
/// let policy = RetryPolicy::fixed(Duration::from_secs(10)).max_attempts(3);
/// assert!(policy.check().is_ok());
/// ```
#[derive(Debug, Clone, Copy, Eq)]
pub struct RetryPolicy {
    backoff: Backoff,
    max_attempts: Option<u32>,
    explicit_limit: bool,
    /// The time from which `max_attempts` was derived.
    period: Option<Duration>,
}

/// Compares the backoff and the limit, whether that is the default or was set.
impl PartialEq for RetryPolicy {
    fn eq(&self, other: &Self) -> bool {
        (self.backoff, self.max_attempts) == (other.backoff, other.max_attempts)
    }
}

/// The delay between attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backoff {
    /// No delay.
    Immediate,
    /// A constant delay, which may be zero.
    Fixed(Duration),
    /// Exponential backoff with full jitter: a random delay up to a bound that doubles with each attempt.
    Exponential {
        /// The maximum delay after the first attempt. Zero disables the backoff.
        base: Duration,
        /// The maximum delay after any attempt.
        cap: Duration,
    },
}

impl Backoff {
    /// The mean of the total time that a record waits between this many attempts.
    fn mean_wait(self, attempts: u32) -> Duration {
        let retries = attempts.saturating_sub(1);
        match self {
            Self::Immediate => Duration::ZERO,
            Self::Fixed(delay) => delay.saturating_mul(retries),
            Self::Exponential { base, cap } => {
                // The bound no longer grows after this many doublings.
                let growing = retries.min(u64::BITS);
                let first = (0..growing).map(|retry| exponential(base, retry, cap));
                let rest = exponential(base, growing, cap).saturating_mul(retries - growing);
                // Full jitter waits for half of the bound on average.
                first.fold(rest, Duration::saturating_add) / 2
            }
        }
    }

    /// The fewest attempts whose mean wait reaches the period.
    fn attempts_for(self, period: Duration) -> u32 {
        let mut too_few = 1;
        let mut enough = MAX_DERIVED_ATTEMPTS;
        while enough - too_few > 1 {
            let middle = u32::midpoint(too_few, enough);
            if self.mean_wait(middle) < period {
                too_few = middle;
            } else {
                enough = middle;
            }
        }
        enough
    }
}

impl RetryPolicy {
    /// Waits a random time up to a bound that starts at `base` and doubles after each failure, up to `cap`.
    pub fn exponential(base: Duration, cap: Duration) -> Self {
        Self { backoff: Backoff::Exponential { base, cap }, ..Self::default() }
    }

    /// Waits the same time after every failed attempt.
    pub fn fixed(delay: Duration) -> Self {
        Self { backoff: Backoff::Fixed(delay), ..Self::default() }
    }

    /// Retries without delay. Keep an attempt limit, or a failing message is retried in a tight loop.
    pub fn immediate() -> Self {
        Self { backoff: Backoff::Immediate, ..Self::default() }
    }

    /// Dead-letters a record after this many attempts, also
    /// [within a grace period](crate::PublishError::within_grace_period).
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.max_attempts = Some(attempts);
        self.explicit_limit = true;
        self
    }

    /// Retries a failing record for about this long, and then dead-letters it.
    ///
    /// The limit is the number of attempts whose delays add up to the period on average. Unlike
    /// [`max_attempts`](Self::max_attempts), this leaves the [grace period](crate::RelayBuilder::grace_period) on.
    /// Failures that use no attempts, such as outages, stay unlimited. [`check`](Self::check) refuses a policy with both
    /// limits, or with a period and no delay.
    ///
    /// ```
    /// use std::time::Duration;
    /// use posthaste::RetryPolicy;
    ///
    /// let policy = RetryPolicy::default().retry_period(Duration::from_hours(24));
    /// assert!(!policy.is_exhausted(500));
    /// ```
    pub fn retry_period(mut self, period: Duration) -> Self {
        self.max_attempts = Some(self.backoff.attempts_for(period));
        self.period = Some(period);
        self
    }

    /// Retries indefinitely.
    pub fn unlimited_attempts(self) -> Self {
        Self { max_attempts: None, explicit_limit: false, period: None, ..self }
    }

    /// Says how long a failing message is retried.
    #[doc(hidden)]
    pub fn posthaste_describe(&self) -> String {
        match self.max_attempts.map(|attempts| (attempts, self.backoff.mean_wait(attempts))) {
            None => "is retried without a limit".to_owned(),
            Some((..=1, _)) => "is not retried".to_owned(),
            Some((attempts, Duration::ZERO)) => format!("is retried without a delay ({attempts} attempts)"),
            Some((attempts, wait)) => format!("is retried for about {} ({attempts} attempts)", human(wait)),
        }
    }

    /// The warning for a relay that skips dead letters, if the default limit ends the retries within a minute.
    #[doc(hidden)]
    pub fn posthaste_check_period(&self) -> Option<Finding> {
        let is_chosen = self.explicit_limit || self.period.is_some();
        if is_chosen || self.backoff.mean_wait(self.max_attempts?) >= SHORT_PERIOD {
            return None;
        }

        let message = format!(
            "with these settings, a failing message {}, and then its key goes on without it",
            self.posthaste_describe()
        );
        Some(Finding::warning(
            "retries",
            message,
            "set retry_period, for example to 24h, and set on_dead to park",
        ))
    }

    pub(crate) fn has_explicit_limit(&self) -> bool {
        self.explicit_limit && self.max_attempts.is_some()
    }

    /// Whether this many failed attempts reach the limit.
    pub fn is_exhausted(&self, attempts: u32) -> bool {
        self.max_attempts.is_some_and(|max| attempts >= max)
    }

    /// The delay after `attempts` failed attempts (at least 1).
    pub fn delay(&self, attempts: u32, random: &mut fastrand::Rng) -> Duration {
        match self.backoff {
            Backoff::Immediate => Duration::ZERO,
            Backoff::Fixed(delay) => delay,
            Backoff::Exponential { base, cap } => full_jitter(base, cap, attempts, random),
        }
    }

    /// Validates the policy.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`](crate::ErrorKind::InvalidInput) if the attempt limit is zero or the cap is below the
    /// base delay. A retry period must be from more than zero to ten years, needs a delay, and excludes `max_attempts`.
    pub fn check(&self) -> Result<(), Error> {
        let problem = match self.backoff {
            _ if self.max_attempts == Some(0) => "max attempts is 0; it must be at least 1",
            Backoff::Exponential { base, cap } if cap < base => "the backoff cap is below the base delay",
            _ if self.period.is_none() => return Ok(()),
            _ if self.explicit_limit => "max_attempts and retry_period are both set; remove one of them",
            _ if self.period == Some(Duration::ZERO) => "retry_period is 0; it must be greater than zero",
            _ if self.period > Some(MAX_DELAY) => "retry_period is longer than ten years",
            backoff if backoff.mean_wait(2).is_zero() => {
                "retry_period needs a backoff, but that is zero; raise retry_base, or set max_attempts instead"
            }
            _ => return Ok(()),
        };
        Err(Error::invalid_input(problem))
    }
}

impl Default for RetryPolicy {
    fn default() -> Self {
        let backoff = Backoff::Exponential { base: DEFAULT_BASE, cap: Duration::from_mins(5) };
        Self { backoff, max_attempts: Some(5), explicit_limit: false, period: None }
    }
}

/// A random time between zero and `base` doubled `attempts - 1` times, at most `cap`.
pub(crate) fn full_jitter(
    base: Duration,
    cap: Duration,
    attempts: u32,
    random: &mut fastrand::Rng,
) -> Duration {
    let ceiling = exponential(base, attempts.saturating_sub(1), cap);
    let micros = u64::try_from(ceiling.as_micros()).unwrap_or(u64::MAX);
    Duration::from_micros(random.u64(0..=micros))
}

/// A relay's retry policies: a default, and overrides by event type.
#[derive(Debug, Clone, Default)]
pub(crate) struct RetryPolicies {
    pub(crate) default: RetryPolicy,
    pub(crate) by_event_type: Vec<(Glob, RetryPolicy)>,
}

impl RetryPolicies {
    /// The first policy whose pattern matches, or the default.
    pub(crate) fn of(&self, event_type: &str) -> &RetryPolicy {
        let found = self.by_event_type.iter().find(|(glob, _)| glob.matches(event_type));
        found.map_or(&self.default, |(_, policy)| policy)
    }

    /// The longest delay of any policy.
    pub(crate) fn cap(&self) -> Duration {
        let cap = |policy: &RetryPolicy| match policy.backoff {
            Backoff::Immediate => Duration::ZERO,
            Backoff::Fixed(cap) | Backoff::Exponential { cap, .. } => cap,
        };
        self.by_event_type.iter().map(|(_, policy)| cap(policy)).fold(cap(&self.default), Duration::max)
    }

    /// Applies a destination's overrides. A destination with its own default inherits no policy from the relay.
    pub(crate) fn with(&self, default: Option<RetryPolicy>, by_event_type: Vec<(Glob, RetryPolicy)>) -> Self {
        let mut policies = Self { default: default.unwrap_or(self.default), by_event_type };
        if default.is_none() {
            policies.by_event_type.extend_from_slice(&self.by_event_type);
        }
        policies
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        self.by_event_type.iter().try_for_each(|(_, policy)| policy.check())?;
        self.default.check()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn delay_never_exceeds_its_bound(attempts in 1_u32.., base in 1_u64..100_000, cap in 1_u64..1_000_000, seed: u64) {
            let cap = Duration::from_millis(cap.max(base));
            let base = Duration::from_millis(base);
            let policy = RetryPolicy::exponential(base, cap);
            let mut random = fastrand::Rng::with_seed(seed);
            let wait = policy.delay(attempts, &mut random);
            prop_assert!(wait <= cap);
            if attempts < 16 {
                prop_assert!(wait <= base * 2_u32.pow(attempts - 1));
            }
        }
    }

    #[test]
    fn jitter_uses_its_whole_range() {
        let policy = RetryPolicy::default();
        let mut random = fastrand::Rng::with_seed(1);
        let waits: Vec<_> = (0..1_000).map(|_| policy.delay(3, &mut random)).collect();
        assert!(waits.iter().any(|wait| *wait < Duration::from_millis(400)));
        assert!(waits.iter().any(|wait| *wait > Duration::from_millis(3_600)));
    }

    #[test]
    fn attempts_are_exhausted_at_the_limit() {
        let policy = RetryPolicy::fixed(Duration::from_secs(1)).max_attempts(3);
        assert!(!policy.is_exhausted(2));
        assert!(policy.is_exhausted(3));
        assert!(!policy.unlimited_attempts().is_exhausted(u32::MAX));
    }

    #[test]
    fn invalid_policies_are_rejected() {
        let second = Duration::from_secs(1);
        assert!(RetryPolicy::exponential(second * 2, second).check().is_err());
        assert!(RetryPolicy::default().max_attempts(0).check().is_err());
    }

    #[test]
    fn the_delays_of_a_retry_period_add_up_to_about_that_period() {
        let second = Duration::from_secs(1);
        let day = Duration::from_hours(24);
        let mut random = fastrand::Rng::with_seed(1);
        for (backoff, period) in [
            (RetryPolicy::default(), day),
            (RetryPolicy::default(), day * 30),
            (RetryPolicy::exponential(second / 100, second / 10), second * 60),
            (RetryPolicy::fixed(second * 7), second * 600),
        ] {
            let policy = backoff.retry_period(period);
            assert!(policy.check().is_ok() && !policy.has_explicit_limit());
            let retries = (1..u32::MAX).take_while(|attempts| !policy.is_exhausted(*attempts));
            let total: Duration = retries.map(|attempts| policy.delay(attempts, &mut random)).sum();
            assert!((0.9..1.1).contains(&total.div_duration_f64(period)), "{policy:?}: {total:?}");
        }
        assert_eq!(RetryPolicy::fixed(day).retry_period(second).max_attempts, Some(2));
    }

    #[test]
    fn a_retry_period_needs_a_delay_and_excludes_max_attempts() {
        let hour = Duration::from_hours(1);
        for policy in [
            RetryPolicy::default().retry_period(hour).max_attempts(3),
            RetryPolicy::default().max_attempts(3).retry_period(hour),
            RetryPolicy::default().retry_period(Duration::ZERO),
            RetryPolicy::default().retry_period(Duration::MAX),
            RetryPolicy::immediate().retry_period(hour),
            RetryPolicy::fixed(Duration::ZERO).retry_period(hour),
            RetryPolicy::exponential(Duration::ZERO, hour).retry_period(hour),
        ] {
            assert!(policy.check().unwrap_err().to_string().contains("retry_period"), "{policy:?}");
        }
    }

    #[test]
    fn zero_delays_are_valid() {
        let cap = Duration::from_secs(1);
        let zero = Duration::ZERO;
        for policy in
            [RetryPolicy::immediate(), RetryPolicy::fixed(zero), RetryPolicy::exponential(zero, cap)]
        {
            assert!(policy.check().is_ok());
            let mut random = fastrand::Rng::with_seed(1);
            assert!((1..100).all(|attempts| policy.delay(attempts, &mut random).is_zero()), "{policy:?}");
        }
    }

    #[test]
    fn the_first_matching_policy_applies() {
        let policies = RetryPolicies {
            default: RetryPolicy::default(),
            by_event_type: vec![
                (Glob::new("order.*"), RetryPolicy::immediate()),
                (Glob::new("*"), RetryPolicy::fixed(Duration::from_secs(9))),
            ],
        };
        assert_eq!(policies.of("order.created"), &RetryPolicy::immediate());
        assert_eq!(policies.of("user.created"), &RetryPolicy::fixed(Duration::from_secs(9)));
    }
}
