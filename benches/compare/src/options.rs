//! The command line.

use std::num::NonZeroU64;

use clap::Parser;

use crate::peers::Name;
use crate::workload::Workload;

/// Compares Posthaste with other libraries on the same PostgreSQL server
#[derive(Debug, Parser)]
#[command(name = "posthaste-compare", max_term_width = 100)]
pub(crate) struct Options {
    /// The workloads to run [default: all]
    #[arg(value_enum, value_name = "WORKLOAD")]
    pub(crate) workloads: Vec<Workload>,

    /// The server. Each run creates and removes a database there
    #[arg(long, value_name = "URL", env = "POSTHASTE_DATABASE_URL", hide_env_values = true)]
    pub(crate) database_url: String,

    /// The libraries to compare [default: all]
    #[arg(long, value_enum, value_name = "PEERS", value_delimiter = ',')]
    pub(crate) peers: Vec<Name>,

    /// Number of messages for enqueue and mixed
    #[arg(long, value_name = "N", default_value = "20000")]
    pub(crate) messages: NonZeroU64,

    /// Number of messages for the drains
    #[arg(long, value_name = "N", default_value = "100000")]
    pub(crate) backlog: NonZeroU64,

    /// Number of concurrent producers, each with one connection
    #[arg(long, value_name = "N", default_value = "32", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) producers: u32,

    /// Messages enqueued per second in mixed
    #[arg(long, value_name = "N", default_value = "1000")]
    pub(crate) rate: NonZeroU64,

    /// Number of runs. Results are medians
    #[arg(long, value_name = "N", default_value = "3", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) repeats: u32,

    /// Time in which a library must consume the messages of a run. One that fails is not repeated
    #[arg(long, value_name = "SECONDS", default_value = "600")]
    pub(crate) time_limit: u64,

    /// Print every run as JSON instead of tables
    #[arg(long)]
    pub(crate) json: bool,
}
