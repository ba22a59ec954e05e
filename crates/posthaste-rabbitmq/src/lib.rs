//! The RabbitMQ destination for [Posthaste](posthaste). [`RabbitPublisher`] publishes to an exchange with publisher
//! confirms.
//!
//! **Audience:** applications.

mod channel;
mod connect;
mod content;
mod failure;
mod in_flight;
mod link;
mod options;
mod publisher;
mod refusals;
mod returns;
mod settings;
mod stream;
mod supervisor;
mod suspects;
mod topology;
mod transport;
mod uri;
mod wakers;

pub use options::RabbitOptions;
pub use publisher::RabbitPublisher;
pub use topology::{ExchangeType, QueueSpec, Topology};
