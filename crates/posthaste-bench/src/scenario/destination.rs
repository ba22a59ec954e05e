//! The throughput of a destination without a relay or a database.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use posthaste::{Clock, Key, Lane, Message, Position, Publisher, Record, SystemClock};

use crate::error::join_all;
use crate::trial::Trial;
use crate::{Error, Gauge};

/// Publishes the messages with the relay's concurrency.
pub(super) async fn run(trial: &Trial<'_>, publisher: &Arc<dyn Publisher>) -> Result<(String, f64), Error> {
    let (total, next, gauge) = (trial.generator.deliverable(), Arc::<AtomicU64>::default(), Gauge::start());
    let workers = (0..trial.load().in_flight.get()).map(|_| {
        let (publisher, generator, next) = (publisher.clone(), trial.generator.clone(), next.clone());
        async move {
            while let number = next.fetch_add(1, Relaxed)
                && number < total
            {
                publisher.publish(Arc::new(record(&generator.message(number)))).await.map_err(|error| {
                    let hint = "lower --in-flight, or skip the baselines with --no-baseline";
                    Error::Failed(format!("the destination's baseline failed: {error}"), Some(hint))
                })?;
            }
            Ok::<_, Error>(())
        }
    });
    trial
        .watch(total, "published (baseline)", || next.load(Relaxed).min(total), join_all(workers.collect()))
        .await?;
    Ok(("confirmed publishes by the same client".to_owned(), gauge.stop(total).per_second))
}

fn record(message: &Message) -> Record {
    Record {
        id: message.id(),
        lane: Lane(0),
        position: Position::START,
        event_type: message.event_type().to_owned(),
        aggregate: Key::new(message.aggregate_type(), message.aggregate_id()),
        payload: message.payload_bytes().cloned(),
        content_type: message.content_type_str().map(str::to_owned),
        headers: BTreeMap::new(),
        idempotency_key: None,
        attempts: 0,
        enqueued_at: SystemClock.now(),
        held_back: false,
    }
}
