//! The workloads, which are the same for every library.

use clap::ValueEnum;
use serde::Serialize;

use crate::about::{About, Rows};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Workload {
    /// Producers only, one message per transaction
    Enqueue,
    /// Consumers only, on a backlog whose rows are kept
    Drain,
    /// Consumers only, on a backlog whose rows are deleted
    DrainDelete,
    /// Commit-to-handler latency at a fixed rate
    Mixed,
}

impl Workload {
    /// The reason why a library cannot run this workload, if there is one.
    pub(crate) fn unsupported(self, about: &About) -> Option<&'static str> {
        if self == Self::Enqueue { None } else { about.done(self.rows(about)).err() }
    }

    /// Whether all messages are enqueued before the measurement.
    pub(crate) fn is_backlog(self) -> bool {
        matches!(self, Self::Drain | Self::DrainDelete)
    }

    pub(crate) fn rows(self, about: &About) -> Rows {
        match self {
            Self::Drain => Rows::Kept,
            Self::Enqueue | Self::Mixed if about.kept.is_ok() => Rows::Kept,
            Self::DrainDelete | Self::Enqueue | Self::Mixed => Rows::Deleted,
        }
    }
}
