//! The recommended setup, which the library applies and `posthaste init` writes.

use std::time::Duration;

use super::settings::DeadPolicy;
use crate::addition::Addition;

/// It outlasts a bad deployment.
pub const RETRY_PERIOD: Duration = Duration::from_hours(24);
/// Delivery resumes within this time after a fix.
pub const RETRY_CAP: Duration = Duration::from_mins(5);
/// A key stays in order after a dead letter.
pub const ON_DEAD: DeadPolicy = DeadPolicy::Park;

/// The additions, besides those that every migration applies.
pub const ADDITIONS: [&str; 4] =
    [Addition::AGGREGATE_INDEX, Addition::IDEMPOTENCY_KEY_INDEX, Addition::TIME_INDEX, Addition::HISTORY];
