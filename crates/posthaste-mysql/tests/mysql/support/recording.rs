//! A relay whose output a test can inspect.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use posthaste::{BoxError, Record, Relay, Store, publish_fn};
use posthaste_testkit::helpers::until;

/// A relay that keeps the records it publishes.
pub struct Recording {
    records: Arc<Mutex<Vec<Arc<Record>>>>,
    relay: Relay,
}

impl Recording {
    pub fn new(store: Arc<dyn Store>) -> Self {
        let records = Arc::new(Mutex::new(Vec::new()));
        let log = records.clone();
        let publisher = publish_fn(move |record| {
            log.lock().unwrap().push(record);
            async { Ok::<_, BoxError>(()) }
        });
        let relay = Relay::recommended(store).publisher(publisher).lease(Duration::from_mins(2));
        Self { records, relay: relay.idle_poll(Duration::from_millis(20)).build().unwrap() }
    }

    /// Drains the outbox, and returns the event types in order.
    pub async fn drain(self) -> Vec<String> {
        self.relay.drain().await.unwrap();
        Published(self.records).event_types()
    }

    /// Runs the relay until `test` ends.
    pub async fn run(self, test: impl AsyncFnOnce(Published)) {
        self.relay.run_until(test(Published(self.records))).await.unwrap();
    }
}

pub struct Published(Arc<Mutex<Vec<Arc<Record>>>>);

impl Published {
    fn event_types(&self) -> Vec<String> {
        self.0.lock().unwrap().iter().map(|record| record.event_type.clone()).collect()
    }

    /// Waits for this many records, and removes them. Returns their event types in order.
    pub async fn take(&self, count: usize) -> Vec<String> {
        until("the records are published", async || self.0.lock().unwrap().len() >= count).await;
        self.0.lock().unwrap().drain(..count).map(|record| record.event_type.clone()).collect()
    }
}
