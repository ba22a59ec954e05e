//! Stored times, which are milliseconds since the Unix epoch.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The current time of a transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Now {
    exact: SystemTime,
    /// Rounded down.
    pub(crate) millis: i64,
}

impl Now {
    pub(crate) fn new(exact: SystemTime) -> Self {
        Self { exact, millis: whole_millis(exact) }
    }

    /// The time `duration` from now, rounded up so that nothing happens early.
    pub(crate) fn plus(self, duration: Duration) -> i64 {
        self.exact.checked_add(duration).map_or(i64::MAX, deadline)
    }

    /// The time `duration` ago, rounded down.
    pub(crate) fn minus(self, duration: Duration) -> i64 {
        self.exact.checked_sub(duration).map_or(i64::MIN, whole_millis)
    }

    /// The time elapsed since `millis`, or zero if it is in the future.
    pub(crate) fn since(self, millis: i64) -> Duration {
        Duration::from_millis(u64::try_from(self.millis.saturating_sub(millis)).unwrap_or(0))
    }

    /// The time remaining until `millis`, or `None` if it has passed.
    pub(crate) fn until(self, millis: i64) -> Option<Duration> {
        let remaining = u64::try_from(millis.saturating_sub(self.millis)).ok()?;
        (remaining > 0).then(|| Duration::from_millis(remaining))
    }
}

/// A time in milliseconds, rounded up.
fn deadline(at: SystemTime) -> i64 {
    let whole = whole_millis(at);
    if from_millis(whole) < at { whole.saturating_add(1) } else { whole }
}

/// A time in milliseconds, rounded down. Times before 1970 count as 1970.
pub(crate) fn whole_millis(at: SystemTime) -> i64 {
    let age = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(age.as_millis()).unwrap_or(i64::MAX)
}

/// A stored time, clamped to the years 1970 to 9999.
pub(crate) fn from_millis(millis: i64) -> SystemTime {
    let age = Duration::from_millis(u64::try_from(millis).unwrap_or(0).min(253_402_300_799_999));
    UNIX_EPOCH.checked_add(age).unwrap_or(UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_are_rounded_up() {
        let at = |micros| UNIX_EPOCH + Duration::from_micros(micros);
        assert_eq!((whole_millis(at(1_999)), deadline(at(1_001)), deadline(at(2_000))), (1, 2, 2));
        let now = Now::new(at(5_500));
        assert_eq!(now.plus(Duration::ZERO), 6);
        assert_eq!(now.plus(Duration::from_micros(500)), 6);
        assert_eq!(now.plus(Duration::MAX), i64::MAX);
        assert_eq!(now.minus(Duration::from_millis(2)), 3);
        assert_eq!((now.since(2), now.since(9)), (Duration::from_millis(3), Duration::ZERO));
        assert_eq!((now.until(5), now.until(7)), (None, Some(Duration::from_millis(2))));
    }

    #[test]
    fn times_out_of_range_are_clamped() {
        assert_eq!(from_millis(-5), UNIX_EPOCH);
        assert_eq!(whole_millis(UNIX_EPOCH - Duration::from_secs(1)), 0);
        let _ = from_millis(i64::MAX);
    }
}
