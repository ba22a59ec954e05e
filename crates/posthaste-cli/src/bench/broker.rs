//! The baseline of a destination: its throughput without a relay or a database.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use posthaste::{Clock, Key, Lane, Message, Position, PublishError, Publisher, Record, SystemClock};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::repeat::Stage;
use crate::destinations::Client;
use crate::failure::Failure;

/// Generous, because a repeated publish would distort the results.
pub(crate) const PUBLISH_TIMEOUT: Duration = Duration::from_secs(45);
/// The baseline's name in reports.
pub(super) const FLOOR: &str = "confirmed publishes by the same client";

/// Publishes the messages of a run with the relay's concurrency. Returns messages per second.
pub(super) async fn baseline(stage: &Stage, client: &Arc<dyn Client>) -> Result<f64, Failure> {
    let total = stage.drafts.expected();
    let next = Arc::new(AtomicU64::new(0));
    let started = Instant::now();
    let mut workers = JoinSet::new();
    for _ in 0..stage.load.in_flight.get() {
        let (client, drafts, next) = (client.clone(), stage.drafts.clone(), next.clone());
        workers.spawn(async move {
            loop {
                let number = next.fetch_add(1, Relaxed);
                if number >= total {
                    return Ok::<_, PublishError>(());
                }
                client.publish(Arc::new(record(&drafts.message(number)))).await?;
            }
        });
    }
    let work = async {
        while let Some(joined) = workers.join_next().await {
            joined.map_err(failed)?.map_err(failed)?;
        }
        Ok(())
    };
    stage.watched(total, "published (baseline)", || next.load(Relaxed).min(total), work).await?;
    Ok(total as f64 / started.elapsed().as_secs_f64())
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

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::failed(format!("the destination's baseline failed: {error}"))
        .hint("lower --in-flight, or skip the baselines with --no-floor")
}
