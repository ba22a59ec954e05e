//! Run-time checks of the engine's invariants, for debug builds and the simulation.

/// The payload of the panic that reports a violated invariant. The driver does not restart the engine after it, because
/// that would hide the violation from tests.
pub(crate) struct Violation(pub(crate) &'static str);

#[track_caller]
pub(super) fn ensure(holds: bool, invariant: &'static str) {
    if !holds {
        std::panic::panic_any(Violation(invariant));
    }
}
