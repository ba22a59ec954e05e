//! The handle that controls a running relay.

use std::sync::Arc;

use super::driver::{Shared, Stop};
use super::snapshot::{Snapshot, Summary};

/// Stops a relay and reads its state. Clones refer to the same relay.
#[derive(Clone)]
pub struct RelayHandle {
    pub(super) shared: Arc<Shared>,
}

impl RelayHandle {
    /// Stops the relay after it has finished and settled what is in flight.
    pub fn stop(&self) {
        self.shared.request_stop(Stop::Gracefully);
    }

    /// Stops the relay immediately. The next relay may publish what was in flight again.
    pub fn abandon(&self) {
        self.shared.request_stop(Stop::Now);
    }

    /// Abandons the relay of an outbox that is gone, without logging the errors that follow. Returns `false` if the relay has
    /// logged that already.
    #[doc(hidden)]
    pub fn discard(&self) -> bool {
        self.abandon();
        self.shared.set_missing()
    }

    /// The relay's polling interval while it is idle.
    #[doc(hidden)]
    pub fn idle_poll(&self) -> std::time::Duration {
        self.shared.config.settings.idle_poll
    }

    /// Whether producers can wake the relay, if its store supports that.
    #[doc(hidden)]
    pub fn receives_notifications(&self) -> Option<bool> {
        self.shared.store.receives_notifications()
    }

    /// What the relay has done so far.
    pub fn summary(&self) -> Summary {
        self.shared.summary()
    }

    /// Whether the relay's loop runs, its lease is valid, and its reads and settles succeed. A relay on standby, or one
    /// that waits for an unavailable destination, is ready.
    pub fn is_ready(&self) -> bool {
        self.snapshot().ready
    }

    /// The current state of the relay's lease, lanes and destinations.
    pub fn snapshot(&self) -> Snapshot {
        self.shared.snapshot()
    }
}

impl std::fmt::Debug for RelayHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RelayHandle").field("summary", &self.summary()).finish_non_exhaustive()
    }
}
