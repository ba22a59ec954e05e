//! Applies a repair in transactions, with a rate limit, a progress bar and a clean stop on a signal.

use std::num::NonZeroU32;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::Error;
use posthaste::ops::{Action, Plan};
use tokio::time::{MissedTickBehavior, interval};

use super::options::Options;
use super::report::Report;
use crate::failure::Failure;
use crate::output::messages;
use crate::progress::Progress;
use crate::shutdown::StopRequests;

/// Work that is done one transaction at a time.
#[async_trait(?Send)]
pub(crate) trait Batches {
    /// An upper bound on the messages that are left.
    fn remaining(&self) -> u64;

    /// Changes at most `max_rows` messages, and adds them to the report.
    async fn apply(&mut self, max_rows: usize, report: &mut Report<'_>) -> Result<(), Error>;
}

#[async_trait(?Send)]
impl Batches for Plan {
    fn remaining(&self) -> u64 {
        self.total() - self.done()
    }

    async fn apply(&mut self, max_rows: usize, report: &mut Report<'_>) -> Result<(), Error> {
        // Dead messages come last, in batches of their own.
        let is_dead = self.remaining() <= self.dead();
        let changed = self.apply_batch(max_rows).await?;
        report.add(changed, if is_dead { changed } else { 0 });
        Ok(())
    }
}

/// Runs the batches and prints the report, also after a signal or when a later batch fails.
pub(crate) async fn run(
    work: &mut dyn Batches,
    mut report: Report<'_>,
    options: &Options,
) -> Result<(), Failure> {
    let (action, total) = (report.action(), work.remaining());
    let mut requests = StopRequests::listen()?;
    let (rows, period) = pace(options.rate);
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut progress = Progress::new(total, action.past_tense());
    let mut result = Ok(());
    while result.is_ok() && work.remaining() > 0 {
        progress.set(total - work.remaining());
        result = tokio::select! {
            biased;
            () = requests.next() => Err(interrupted(action, total - work.remaining(), total)),
            _ = ticks.tick() => work.apply(rows, &mut report).await.map_err(Failure::from),
        };
    }
    progress.finish();
    report.complete = result.is_ok();
    let printed = report.print(options);
    result.and(printed)
}

fn interrupted(action: Action, done: u64, total: u64) -> Failure {
    let hint = if action == Action::Replay {
        "running it again also replays the messages that have been republished meanwhile"
    } else {
        "run the command again to continue"
    };
    Failure::failed(format!("stopped after {done} of {}", messages(total))).hint(hint)
}

/// The size of a batch, and the time from the start of one to the next.
fn pace(rate: Option<NonZeroU32>) -> (usize, Duration) {
    let Some(rate) = rate else { return (usize::MAX, Duration::from_nanos(1)) };
    // Ten batches per second, unless they would be empty or too large.
    let rows = (rate.get() / 10).clamp(1, 1_000);
    (rows as usize, Duration::from_secs_f64(f64::from(rows) / f64::from(rate.get())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_size_and_interval_match_the_rate() {
        assert_eq!(pace(NonZeroU32::new(1)), (1, Duration::from_secs(1)));
        assert_eq!(pace(NonZeroU32::new(100)), (10, Duration::from_millis(100)));
        assert_eq!(pace(NonZeroU32::new(1_000_000)), (1_000, Duration::from_millis(1)));
    }
}
