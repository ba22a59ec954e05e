//! The typed form of a generated message, which most libraries require.

use serde::{Deserialize, Serialize};

pub(crate) const KEYS: u64 = 1_000;

/// A payload of [`posthaste_bench::Generator`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) n: u64,
    x: String,
}

impl Message {
    pub(crate) fn parse(payload: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(payload)
    }

    pub(crate) fn key(&self) -> u64 {
        self.n % KEYS
    }
}
