//! Spreads out the retries of a large backlog. Each retry costs the database a read and a write.

use std::time::Duration;

use tokio::time::Instant;

const BATCH_SIZE: u32 = 1_000;
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_mins(1);

pub(super) struct Pacer {
    rng: fastrand::Rng,
    batch_at: Instant,
    batch_size: u32,
}

impl Pacer {
    pub(super) fn new(now: Instant) -> Self {
        Self { rng: fastrand::Rng::with_seed(0), batch_at: now, batch_size: 0 }
    }

    /// Returns a retry delay of at least `delay`. Jitter keeps one message from always being the probe.
    pub(super) fn schedule(&mut self, delay: Duration, now: Instant) -> Duration {
        if self.batch_size == BATCH_SIZE || self.batch_at + BATCH_INTERVAL <= now {
            self.batch_at = (self.batch_at + BATCH_INTERVAL).clamp(now, now + MAX_DELAY);
            self.batch_size = 0;
        }
        self.batch_size += 1;
        delay.mul_f64(1.0 + self.rng.f64() / 4.0).max(self.batch_at - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_with_the_backlog_up_to_a_limit() {
        let now = Instant::now();
        let mut pacer = Pacer::new(now);
        let delays: Vec<_> = (0..100_000).map(|_| pacer.schedule(Duration::ZERO, now).as_secs()).collect();
        assert_eq!([delays[999], delays[1_000], delays[10_000], delays[99_999]], [0, 1, 10, 60]);
        assert_eq!(pacer.schedule(Duration::ZERO, now + MAX_DELAY * 2), Duration::ZERO);
    }
}
