//! Certificates for TLS tests.

use std::path::Path;
use std::process::Command;

/// Runs `openssl` to write `NAME.crt` and `NAME.key` for `ca`, `other-ca`, `server` and `client`. The last two are
/// issued by `ca`, for `127.0.0.1`.
///
/// # Panics
/// If `openssl` is missing or fails.
pub fn create_certificates(directory: &Path) {
    let leaf =
        "-CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    for (name, issuer) in [("ca", ""), ("other-ca", ""), ("server", leaf), ("client", leaf)] {
        let arguments = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN={name} \
             -keyout {name}.key -out {name}.crt {issuer}"
        );
        let output =
            Command::new("openssl").args(arguments.split_whitespace()).current_dir(directory).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    }
}
