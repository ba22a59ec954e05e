//! Webhooks for Posthaste: an HTTP publisher with Standard Webhooks signatures.
