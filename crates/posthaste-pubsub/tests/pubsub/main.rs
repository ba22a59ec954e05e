//! Tests against cloudbox, and against scripted responses for what it does not do.
#![allow(clippy::unwrap_used, reason = "all of it is tests")]

mod emulator;
mod responses;

use std::time::Duration;

use posthaste_pubsub::{PubSubOptions, PubSubPublisher};

/// A publisher without credentials for a server on loopback. Its size limit is below the conformance suite's 2 MiB.
fn publisher(topic: &str, address: impl std::fmt::Display, timeout: Duration) -> PubSubPublisher {
    let url = format!("pubsub://{topic}?endpoint=http://{address}&max_message_bytes=1000000");
    PubSubPublisher::new(PubSubOptions::from_url(&url).unwrap().publish_timeout(timeout))
}
