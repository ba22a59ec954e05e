//! Google Cloud Pub/Sub for Posthaste: a batching publisher with ordering keys.
