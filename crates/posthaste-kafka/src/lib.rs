//! A Kafka publisher for [Posthaste](posthaste). `docs/kafka.md` describes the mapping, settings and failure classes.
//!
//! **Audience:** applications.
//!
//! ```no_run
//! # async fn example(store: std::sync::Arc<posthaste::MemoryStore>) -> Result<(), posthaste::BoxError> {
//! use posthaste::Relay;
//! use posthaste_kafka::{KafkaOptions, KafkaPublisher};
//!
//! let publisher = KafkaPublisher::new(KafkaOptions::from_url("kafka://localhost:9092?topic=events")?);
//! Relay::builder(store).publisher(publisher.clone()).build()?.drain().await?;
//! publisher.close().await;
//! # Ok(())
//! # }
//! ```

mod message;
mod options;
mod partitioner;
mod producer;
mod properties;
mod publisher;
mod route;
mod topics;

pub use options::KafkaOptions;
pub use posthaste_connect::Parameters;
pub use publisher::KafkaPublisher;
