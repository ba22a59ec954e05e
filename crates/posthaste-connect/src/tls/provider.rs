//! The cryptography that rustls uses.

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// Makes ring the process's default rustls provider, unless there is one. Call it before using a driver that takes no
/// provider: rustls panics if it has to choose between two.
pub fn install_default_provider() {
    // An error means that a default is installed already.
    let _ = provider().install_default();
}

#[allow(deprecated, reason = "newer rustls versions recommend a provider that needs CMake to build")]
pub(super) fn provider() -> CryptoProvider {
    ring::default_provider()
}
