//! What a run is asked to do.

use std::num::{NonZeroU64, NonZeroUsize};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::degraded::Degraded;
use crate::database::{Every, Layout};
use crate::failure::Failure;
use crate::numbers::{at_least_one, at_least_one_u64};

/// The smallest payload that holds a message's number.
pub(super) const MIN_PAYLOAD: usize = 32;
/// The largest one that the rules of an outbox take.
const MAX_PAYLOAD: usize = 1024 * 1024;
/// More could not be accounted for in memory.
const MAX_MESSAGES: u64 = 100_000_000;

/// The messages, and who works on them.
#[expect(clippy::struct_excessive_bools, reason = "they are options")]
#[derive(Debug, Clone, clap::Args, Serialize, Deserialize)]
#[command(next_help_heading = "Load")]
pub(crate) struct Load {
    /// How many messages are measured
    #[arg(long, value_name = "N", default_value = "20000", value_parser = at_least_one_u64)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) messages: NonZeroU64,

    /// Number of unmeasured warm-up messages
    #[arg(long, value_name = "N", default_value = "1000")]
    pub(crate) warm_up: u64,

    /// Number of runs. Results are medians
    #[arg(long, value_name = "N", default_value = "3", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) repeats: NonZeroUsize,

    /// The size of a payload, a JSON object
    #[arg(long, value_name = "BYTES", default_value = "512", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) payload_bytes: NonZeroUsize,

    /// Whether payloads can be compressed
    #[arg(long, value_enum, value_name = "CONTENT", default_value = "random")]
    pub(crate) payload: Content,

    /// Number of distinct keys; 0 for unkeyed messages
    #[arg(long, value_name = "N", default_value = "1000")]
    pub(crate) keys: u64,

    /// Send half of the messages to a tenth of the keys
    #[arg(long)]
    pub(crate) skewed: bool,

    /// Number of keys that are blocked by a delayed first message
    #[arg(long, value_name = "N", default_value = "0", conflicts_with = "skewed")]
    pub(crate) blocked_keys: u64,

    /// Drain under an adverse condition; implies --no-floor [drain]
    #[arg(long, value_enum, value_name = "CASE", conflicts_with = "blocked_keys")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) degraded: Option<Degraded>,

    /// How many connections enqueue
    #[arg(long, value_name = "N", default_value = "8", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) producers: NonZeroUsize,

    /// How many messages a transaction enqueues
    #[arg(long, value_name = "N", default_value = "1", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) batch: NonZeroUsize,

    /// Messages enqueued per second [default: unlimited]
    #[arg(long, value_name = "N", value_parser = at_least_one_u64, allow_hyphen_values = true)]
    pub(crate) rate: Option<NonZeroU64>,

    /// Number of relays, each with its own connections
    #[arg(long, value_name = "N", default_value = "1", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) relays: NonZeroUsize,

    /// Maximum number of concurrent publishes per relay
    #[arg(long, value_name = "N", default_value = "256", value_parser = at_least_one)]
    #[arg(allow_hyphen_values = true)]
    pub(crate) in_flight: NonZeroUsize,

    /// Maximum number of outcomes recorded per transaction [default: the relay's]
    #[arg(long, value_name = "N", value_parser = at_least_one, allow_hyphen_values = true)]
    pub(crate) settle_batch: Option<NonZeroUsize>,

    /// Delete messages once they are published
    #[arg(long)]
    pub(crate) delete: bool,

    /// Hold an old snapshot open in another transaction throughout the run
    #[arg(long)]
    pub(crate) hold_snapshot: bool,

    /// Make the outbox a partitioned table [PostgreSQL, MySQL]
    #[arg(long, value_enum, value_name = "LENGTH")]
    pub(crate) partition: Option<Every>,

    /// How payloads are stored [MySQL; default: json]
    #[arg(long, value_enum, value_name = "LAYOUT")]
    pub(crate) layout: Option<Layout>,

    /// Enqueue without prepared statements [PostgreSQL]
    #[arg(long)]
    pub(crate) unprepared: bool,
}

/// What fills a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Content {
    /// Random letters and digits
    Random,
    /// One repeated letter
    Fixed,
}

impl Load {
    /// Refuses what cannot be done.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let payload = self.payload_bytes.get();
        let wrong = if !(MIN_PAYLOAD..=MAX_PAYLOAD).contains(&payload) {
            format!("--payload-bytes must be {MIN_PAYLOAD} to {MAX_PAYLOAD}")
        } else if self.messages().max(self.warm_up) > MAX_MESSAGES {
            format!("--messages and --warm-up must be at most {MAX_MESSAGES}")
        } else if self.blocked_keys > 0 && self.blocked_keys >= self.keys {
            "--blocked-keys must be fewer than --keys".to_owned()
        } else {
            return Ok(());
        };
        Err(Failure::bad_input(wrong))
    }

    /// How many messages are measured.
    pub(crate) fn messages(&self) -> u64 {
        self.messages.get()
    }

    /// How many rows fill the outbox, including those that a degraded run leaves pending.
    pub(super) fn rows(&self) -> u64 {
        self.degraded.map_or(self.messages(), |degraded| degraded.rows(self.messages()))
    }

    /// The same load for the warm-up: fewer messages, of as many keys as they allow, none of them held up.
    pub(super) fn warming_up(&self) -> Option<Self> {
        let messages = NonZeroU64::new(self.warm_up)?;
        Some(Self {
            messages,
            keys: self.keys.min(self.warm_up),
            blocked_keys: 0,
            rate: None,
            ..self.clone()
        })
    }
}
