//! What several test programs use: the shared servers, those that a test starts for itself, and the check of the
//! generated reference.
#![allow(
    missing_docs,
    clippy::missing_panics_doc,
    clippy::new_without_default,
    clippy::unwrap_used,
    reason = "test code, in which a panic fails the calling test"
)]

mod cluster;
mod node;
mod receiver;
pub mod reference;
pub mod shared;

use std::path::{Path, PathBuf};

pub use self::cluster::{Cluster, Halt};
pub use self::node::Node;
pub use self::receiver::{Event, Receiver, Request};

/// The path of a script in `ci/servers`.
pub fn server_script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ci/servers").join(name)
}
