//! Redis Streams for Posthaste: a publisher that appends to streams.
