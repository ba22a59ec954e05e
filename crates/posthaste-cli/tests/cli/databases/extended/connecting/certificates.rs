//! Certificates as administrators create them with `openssl`.

use std::path::Path;
use std::process::Command;

/// Writes `NAME.crt` and `NAME.key` for each certificate in the script.
pub(super) fn create(directory: &Path) {
    let mut command = Command::new("bash");
    let output =
        command.args(["-euc", include_str!("certificates.sh")]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Copies a certificate to `server.crt` and `server.key` in `to`.
pub(super) fn install(from: &Path, name: &str, to: &Path) {
    use std::os::unix::fs::{MetadataExt, chown};
    for extension in ["crt", "key"] {
        let file = to.join(format!("server.{extension}"));
        std::fs::copy(from.join(format!("{name}.{extension}")), &file).unwrap();
        chown(file, Some(to.metadata().unwrap().uid()), None).unwrap();
    }
}

/// Calls `connect` with a missing `client.key`, a truncated `client.crt`, and a pair that the server refuses.
pub(super) async fn damage_client_files(directory: &Path, connect: impl AsyncFn()) {
    let [cert, key] = ["client.crt", "client.key"].map(|name| directory.join(name));
    connect().await;
    std::fs::remove_file(&key).unwrap();
    connect().await;
    std::fs::write(&cert, "-----BEGIN CERTIFICATE-----\nMII").unwrap();
    connect().await;
    std::fs::copy(directory.join("self-signed.crt"), cert).unwrap();
    std::fs::copy(directory.join("self-signed.key"), key).unwrap();
    connect().await;
}
