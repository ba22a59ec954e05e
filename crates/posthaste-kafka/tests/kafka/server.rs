//! krafka's in-process broker, which checks producer ids and sequence numbers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use krafka::testing::FakeBroker;
use posthaste::{Publisher, async_trait};
use posthaste_kafka::{KafkaOptions, KafkaPublisher};
use posthaste_testkit::Arrival;
use posthaste_testkit::broker::{Broker, LONG_TIMEOUT, arrival};

pub(crate) struct Server {
    pub(crate) broker: FakeBroker,
}

impl Server {
    pub(crate) fn url(&self, query: &str) -> String {
        format!("kafka://{}?{query}", self.address())
    }

    /// Directs clients to a proxy.
    pub(crate) fn advertise(&self, proxy: SocketAddr) {
        self.broker.with_state(|state| state.brokers[0].port = proxy.port().into());
    }
}

pub(crate) fn publisher(url: &str) -> KafkaPublisher {
    KafkaPublisher::new(KafkaOptions::from_url(url).unwrap().publish_timeout(LONG_TIMEOUT))
}

#[async_trait]
impl Broker for Server {
    async fn start() -> Self {
        let broker = FakeBroker::start().await.unwrap();
        broker.with_state(|state| state.auto_create_topics = false);
        broker.create_topic("events", 12);
        Self { broker }
    }

    fn address(&self) -> String {
        self.broker.bootstrap_servers()
    }

    fn publisher_through(&self, proxy: SocketAddr, timeout: Duration) -> Arc<dyn Publisher> {
        self.advertise(proxy);
        let options = KafkaOptions::from_url(&format!("kafka://{proxy}?topic=events")).unwrap();
        Arc::new(KafkaPublisher::new(options.publish_timeout(timeout)))
    }

    async fn with_broken_target(&self) -> Option<Arc<dyn Publisher>> {
        self.broker.create_topic("thing.happened", 3);
        Some(Arc::new(publisher(&self.url("topic={event_type}&topic.metadata.propagation.max.ms=0"))))
    }

    async fn arrived(&self) -> Vec<Arrival> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let records = self.broker.all_records("events").unwrap().into_iter();
        records
            .map(|record| {
                let headers = record.headers.into_iter().map(|(name, value)| (name, text(&value.unwrap())));
                arrival(headers.collect(), record.value)
            })
            .collect()
    }
}
