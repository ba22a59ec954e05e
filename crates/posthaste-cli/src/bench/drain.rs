//! How fast relays empty a full outbox, against a loop on the server that marks (or deletes) the same rows.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Error, Relay, Retain, Summary};
use tokio::task::JoinSet;

use super::book::Book;
use super::broker;
use super::destination::Noting;
use super::floor;
use super::gauge::Gauge;
use super::ground::Count;
use super::latency::Latency;
use super::repeat::Stage;
use super::report::Run;
use crate::failure::Failure;

pub(super) async fn run(stage: &Stage) -> Result<Run, Failure> {
    if let Some(warm) = stage.warming_up() {
        drain(&warm).await?;
    }
    if stage.how.no_floor || stage.load.degraded.is_some() {
        return drain(stage).await;
    }
    let what = floor::name(stage);
    let run = if stage.floor_first {
        let floor = floor::mark(stage).await?;
        drain(stage).await?.over(what, floor)
    } else {
        let run = drain(stage).await?;
        run.over(what, floor::mark(stage).await?)
    };
    match &stage.broker {
        Some(broker) => Ok(run.over(broker::FLOOR, broker::baseline(stage, &broker.baseline).await?)),
        None => Ok(run),
    }
}

async fn drain(stage: &Stage) -> Result<Run, Failure> {
    stage.fill().await?;
    if let Some(degraded) = stage.load.degraded {
        degraded.prepare(&*stage.ground).await?;
    }
    let retries = stage.load.degraded.map_or(0, |degraded| degraded.retries(stage.load.messages()));
    let held = if stage.load.hold_snapshot { Some(stage.ground.hold_snapshot().await?) } else { None };
    let expected = stage.drafts.expected();
    let book = Arc::new(Book::new(stage.load.messages()).in_order_of(stage.load.keys));
    let noting = Noting::new(book.clone(), stage.drafts.clone(), stage.publisher());
    let before = stage.ground.counters(0).await?;
    let relays: Vec<_> =
        (0..stage.load.relays.get()).map(|_| relay(stage, &noting)).collect::<Result<_, _>>()?;
    let gauge = Gauge::start();
    let running =
        relays.into_iter().map(|relay| deliver(relay, stage.load.degraded.map(|_| (book.clone(), expected))));
    stage.watched(expected, "published", || book.published(), join(running.collect(), retries)).await?;
    let taken = gauge.stop();
    book.check(expected)?;
    drop(held);
    // An update or a delete of each message.
    let written = before.dead_rows.map_or(0, |_| stage.load.rows() + expected + retries);
    let server = stage.ground.counters(written).await?.since(&before);
    check_table(stage, expected).await?;
    stage.ground.empty().await?;
    Ok(Run { latency: Latency::of(noting.take_micros()), ..Run::new(expected, taken, server) })
}

/// A relay with connections of its own.
pub(super) fn relay(stage: &Stage, noting: &Noting) -> Result<Relay, Failure> {
    let load = &stage.load;
    let in_flight = load.in_flight.get();
    let mut builder = Relay::builder(stage.ground.store()?)
        .name("bench")
        .publish_timeout(broker::PUBLISH_TIMEOUT * 2)
        .max_in_flight(in_flight)
        .retain(if load.delete { Retain::DeleteOnSettle } else { Retain::Forever });
    builder = match load.degraded {
        Some(degraded) => degraded.configure(builder, noting.clone()),
        None => builder.publisher(noting.clone()),
    };
    // If the lease expired on a saturated machine, the repeated publishes would invalidate the run.
    if stage.broker.is_some() && load.relays.get() == 1 {
        builder = builder.lease(Duration::from_mins(2));
    }
    if let Some(outcomes) = load.settle_batch {
        builder = builder.settle_batch(outcomes.get());
    }
    Ok(builder.build()?)
}

/// Drains, or runs until the book has a number of messages: a drain does not wait for retries.
async fn deliver(relay: Relay, until: Option<(Arc<Book>, u64)>) -> Result<Summary, Error> {
    let Some((book, expected)) = until else { return relay.drain().await };
    let complete = async move {
        while book.published() < expected {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    relay.run_until(complete).await
}

async fn join(mut running: JoinSet<Result<Summary, Error>>, expected_retries: u64) -> Result<(), Failure> {
    let mut retries = 0;
    while let Some(joined) = running.join_next().await {
        let summary = joined.map_err(|panic| Failure::failed(format!("a relay ended early: {panic}")))??;
        retries += summary.retried;
        if summary.stale + summary.dead + summary.abandoned > 0
            || (running.is_empty() && retries != expected_retries)
        {
            return Err(Failure::failed(format!(
                "the results are invalid because publishes failed: {summary:?}"
            )));
        }
    }
    Ok(())
}

/// What was published is settled, and nothing else.
pub(super) async fn check_table(stage: &Stage, published: u64) -> Result<(), Failure> {
    let found = stage.ground.count().await?;
    let processed = if stage.load.delete { 0 } else { published };
    let expected = Count { pending: stage.load.rows() - published, processed };
    if found == expected {
        return Ok(());
    }
    Err(Failure::failed(format!("expected {expected:?} in the table, but found {found:?}")))
}
