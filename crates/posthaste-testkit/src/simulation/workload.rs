//! The workload generator.

use std::time::Duration;

use fastrand::Rng;
use posthaste::{Message, MessageId};

use super::config::{Config, DESTINATIONS, pick};

/// A delay that outlasts every run.
pub(super) const NEVER: Duration = Duration::from_hours(24);

/// A message to enqueue.
#[derive(Debug, Clone, Copy)]
pub(super) struct Spec {
    pub(super) key: Option<usize>,
    pub(super) destination: usize,
    pub(super) delay: Duration,
    payload: usize,
}

impl Spec {
    pub(super) fn keyed(key: usize) -> Self {
        Self { key: Some(key), destination: 0, delay: Duration::ZERO, payload: 8 }
    }

    pub(super) fn to(self, destination: usize) -> Self {
        Self { destination, ..self }
    }

    pub(super) fn delayed(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    pub(super) fn message(self, id: MessageId) -> Message {
        // A JSON string, which every store accepts.
        let payload = format!("\"{}\"", "x".repeat(self.payload - 2));
        let mut message = Message::new(DESTINATIONS[self.destination]).with_id(id).payload(payload);
        if let Some(key) = self.key {
            message = message.aggregate("key", key);
        }
        if self.delay.is_zero() { message } else { message.delay(self.delay) }
    }
}

/// The messages of one transaction: a few or a burst, of one key or many, with none, some or all delayed.
pub(super) fn batch(config: &Config, rng: &mut Rng) -> Vec<Spec> {
    let count = if rng.u8(..8) == 0 { rng.usize(10..60) } else { rng.usize(1..6) };
    let delayed_percent = pick(rng, &[0, 0, 10, 10, 100]);
    let common_key = rng.bool().then(|| skewed_key(config, rng));
    let mut shift = 0;
    let spec = |_| {
        let key = common_key.unwrap_or_else(|| skewed_key(config, rng));
        if config.mixed_keys && rng.u8(..6) == 0 {
            shift += 1;
        }
        let delay = match rng.u8(..100) {
            0 if key != Some(0) && delayed_percent > 0 => NEVER,
            roll if roll < delayed_percent => Duration::from_millis(rng.u64(1..500)),
            _ => Duration::ZERO,
        };
        let destination = (key.unwrap_or_else(|| rng.usize(..60)) + shift) % config.destinations;
        let payload = if rng.u8(..4) == 0 { rng.usize(2..=config.max_payload) } else { 8 };
        Spec { key, destination, delay, payload }
    };
    (0..count).map(spec).collect()
}

fn skewed_key(config: &Config, rng: &mut Rng) -> Option<usize> {
    match rng.u8(..8) {
        0 => None,
        1 | 2 => Some(0),
        _ => Some(rng.usize(..config.keys)),
    }
}

pub(super) async fn pause(rng: &mut Rng, max_ms: u64) {
    tokio::time::sleep(Duration::from_millis(rng.u64(..=max_ms))).await;
}
