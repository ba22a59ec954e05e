//! Kafka for Posthaste: an idempotent producer.
