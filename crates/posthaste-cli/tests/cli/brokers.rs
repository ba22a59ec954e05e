//! Delivery to brokers and cloud services, and the export of traces.

mod cloud;
mod rabbitmq;
mod scripted;
pub(crate) mod streams;
mod traces;
