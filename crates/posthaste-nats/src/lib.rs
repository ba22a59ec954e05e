//! NATS `JetStream` for Posthaste: a publisher with acknowledgements.
