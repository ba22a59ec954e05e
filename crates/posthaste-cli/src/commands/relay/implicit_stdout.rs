//! Guards against consuming an outbox by accident when no destination is configured.

use crate::confirm::{ask, is_interactive};
use crate::failure::Failure;

const WARNING: &str = "no destination is set: messages will be written to stdout and marked as published";
const HINT: &str = "set a destination with --to, or confirm this one with --to stdout";

/// Asks for confirmation on an interactive terminal, and logs a warning anywhere else.
pub(super) fn confirm() -> Result<(), Failure> {
    if !is_interactive() {
        tracing::warn!("{WARNING}; {HINT}");
        return Ok(());
    }
    if ask(&format!("warning: {WARNING}\nContinue?")) {
        return Ok(());
    }
    Err(Failure::failed("cancelled; no message was published").hint(HINT))
}
