//! Concurrent producers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use posthaste::Message;
use tokio::time::{Instant, sleep_until};

use crate::error::join_all;
use crate::{Error, Generator, Latency, Ledger};

/// A producer's connection.
#[async_trait]
pub trait Writer: Send {
    /// Writes messages in one transaction, and commits it.
    async fn write(&mut self, messages: &[Message]) -> Result<(), Error>;
}

/// How transactions are divided among producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Assignment {
    /// The next idle producer takes the next transaction.
    Shared,
    /// The key of its first message selects the producer. With one message per transaction, this defines each key's order.
    ByKey,
}

/// Enqueues the generator's messages with one task per writer, at the load's rate and batch size. Records the commits in the
/// ledger, and returns the latency of the transactions.
///
/// # Errors
/// The first error of a writer.
pub async fn produce(
    writers: Vec<Box<dyn Writer>>,
    assignment: Assignment,
    generator: &Arc<Generator>,
    ledger: &Arc<Ledger>,
) -> Result<Option<Latency>, Error> {
    Ok(produce_and_keep(writers, assignment, generator, ledger).await?.0)
}

/// Like [`produce`], but also returns the writers, which are still connected.
pub(crate) async fn produce_and_keep(
    writers: Vec<Box<dyn Writer>>,
    assignment: Assignment,
    generator: &Arc<Generator>,
    ledger: &Arc<Ledger>,
) -> Result<(Option<Latency>, Vec<Box<dyn Writer>>), Error> {
    let (started, producers, shared) = (Instant::now(), writers.len() as u64, Arc::<AtomicU64>::default());
    let tasks = (0..).zip(writers).map(|(producer, mut writer)| {
        let (generator, ledger) = (generator.clone(), ledger.clone());
        let next = if assignment == Assignment::Shared { shared.clone() } else { Arc::default() };
        async move {
            let (load, mut durations) = (&generator.load, Vec::new());
            let batch = (load.batch.get() as u64).min(load.messages());
            while let first = next.fetch_add(batch, Relaxed)
                && first < load.messages()
            {
                if assignment == Assignment::ByKey
                    && generator.key(first).unwrap_or(first) % producers != producer
                {
                    continue;
                }
                let numbers = first..(first + batch).min(load.messages());
                let messages: Vec<_> = numbers.clone().map(|number| generator.message(number)).collect();
                if let Some(rate) = load.rate {
                    sleep_until(started + Duration::from_secs_f64(first as f64 / rate.get() as f64)).await;
                }
                let begun = Instant::now();
                writer.write(&messages).await?;
                durations.push(begun.elapsed());
                numbers.for_each(|number| ledger.record_commit(number));
            }
            Ok::<_, Error>((durations, writer))
        }
    });
    let (durations, writers): (Vec<_>, _) = join_all(tasks.collect()).await?.into_iter().unzip();
    Ok((Latency::of(durations.into_iter().flatten()), writers))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Load;
    use crate::generator::number_of;

    /// Delivers each message after a fixed time.
    struct Slow(Duration, Arc<Ledger>);

    #[async_trait]
    impl Writer for Slow {
        async fn write(&mut self, messages: &[Message]) -> Result<(), Error> {
            tokio::time::sleep(self.0).await;
            self.1.record_delivery(number_of(messages[0].payload_bytes().unwrap()));
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_assignment_by_key_keeps_the_order_of_unequal_producers() {
        let generator = Generator::new(Load::parse(["--messages=50", "--keys=3"])).unwrap();
        for assignment in [Assignment::ByKey, Assignment::Shared] {
            let ledger = Arc::new(generator.ledger(true));
            let writers = [1, 20].map(|ms| Box::new(Slow(Duration::from_millis(ms), ledger.clone())) as _);
            produce(writers.into(), assignment, &generator, &ledger).await.unwrap();
            assert_eq!((ledger.committed(), ledger.delivered()), (50, 50));
            assert_eq!(ledger.check(50).is_ok(), assignment == Assignment::ByKey);
        }
    }
}
