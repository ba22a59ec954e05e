//! The recommended setup, which the library applies and `posthaste init` writes.

use crate::addition::Addition;

/// The additions, besides those that every migration applies.
pub const ADDITIONS: [&str; 4] =
    [Addition::AGGREGATE_INDEX, Addition::IDEMPOTENCY_KEY_INDEX, Addition::TIME_INDEX, Addition::HISTORY];
