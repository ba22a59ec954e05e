//! The RabbitMQ destination for [Posthaste](posthaste). [`RabbitPublisher`] publishes to an exchange with publisher
//! confirms.

mod bells;
mod channel;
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
mod target;
mod topology;
mod transport;

pub use options::RabbitOptions;
pub use publisher::RabbitPublisher;
pub use topology::{ExchangeType, QueueSpec, Topology};
