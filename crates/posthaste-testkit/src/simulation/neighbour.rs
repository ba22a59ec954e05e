//! Another outbox in a relay's group. Its bursts make the relay's share of the buffer grow and shrink.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use posthaste::{BoxError, Destination, MemoryStore, Message, Relay, RelayGroup, Retain, publish_fn};
use tokio::time::sleep;

use super::config::Config;
use super::workload::pause;
use crate::VirtualClock;

/// Runs until it is dropped.
pub(super) async fn run(group: RelayGroup, config: Arc<Config>, mut rng: Rng) {
    let store = MemoryStore::new(1).with_clock(VirtualClock::start());
    let publisher = publish_fn(async |_| {
        sleep(Duration::from_millis(50)).await;
        Ok::<_, BoxError>(())
    });
    let relay = Relay::recommended(Arc::new(store.clone()))
        .group(&group)
        .destination(Destination::new("neighbour", publisher).max_in_flight(256))
        .route("*", "neighbour")
        .window_rows(config.window_rows)
        .window_bytes(config.window_bytes)
        .retain(Retain::DeleteOnSettle)
        .seed(rng.u64(..));
    let bursts = async {
        loop {
            pause(&mut rng, 8_000).await;
            let mut transaction = store.begin();
            let messages: Vec<_> = (0..40).map(|_| Message::new("burst")).collect();
            transaction.enqueue_all(&messages).expect("the messages are valid");
            transaction.commit();
        }
    };
    relay.build().expect("the settings are valid").run_until(bursts).await.expect("the relay starts");
}
