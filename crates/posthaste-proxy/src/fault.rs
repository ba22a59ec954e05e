//! The faults that the proxy injects.

use std::time::Duration;

/// A network fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Fault {
    /// Traffic is forwarded normally.
    #[default]
    None,
    /// Connections stay open and new ones are accepted, but all data is withheld until the fault ends.
    Blackhole,
    /// Requests are forwarded, but responses are withheld until the fault ends.
    Mute,
    /// Existing and new connections are reset.
    Reset,
    /// Connections are reset, and new ones are refused.
    Refuse,
    /// The client reads end-of-stream and its writes are discarded, without the server noticing. Affected connections
    /// do not recover when the fault ends.
    HalfClose,
    /// Each chunk is delayed by this duration, in sequence.
    Delay(Duration),
    /// Each direction of each connection is limited to this many bytes per second.
    Throttle(u64),
}

impl Fault {
    /// Whether the fault closes existing connections.
    pub(crate) fn ends_connections(self) -> bool {
        matches!(self, Self::Reset | Self::Refuse | Self::HalfClose)
    }
}
