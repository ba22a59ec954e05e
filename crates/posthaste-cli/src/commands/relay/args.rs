//! The options of `posthaste relay`.

use std::num::{NonZeroU32, NonZeroUsize};
use std::time::Duration;

use clap::ValueEnum;
use posthaste::{DeadPolicy, RelayBuilder, Retain, RetryPolicy};
use posthaste_runtime::internal::{Options, Until, default_idle_poll};

use super::drain::Drain;
use super::endpoints::HttpArgs;
use crate::config::{Backoff, DestinationArgs, Sources};
use crate::database::{ListenArgs, Settings};
use crate::durations;
use crate::failure::Failure;
use crate::logging::LogArgs;
use crate::numbers::{at_least_one, at_least_one_u32};

#[derive(Debug, clap::Args)]
#[command(after_help = format!("{}\n\n{}\n\n{EXAMPLES}", crate::destinations::help(), crate::traces::HELP))]
pub(crate) struct Args {
    #[command(flatten)]
    until: ExitArgs,

    /// With --drain, exit with 1 if a message is dead-lettered during the drain, has no route, waits for a retry or is
    /// blocked by a dead letter
    #[arg(long, help_heading = EXIT)]
    strict: bool,

    /// Do not ask for confirmation before publishing to stdout or null. Without a terminal, the command never asks
    #[arg(long, short, help_heading = STARTUP)]
    pub(super) yes: bool,

    #[command(flatten)]
    pub(crate) settings: RelayArgs,
}

const DESTINATIONS: &str = "Destinations and routes (see docs/relay.md)";
const EXIT: &str = "When to exit [default: on SIGTERM or Ctrl-C]";
const STARTUP: &str = "Startup";

/// The settings of a relay. Each also has a key in the configuration file.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = DESTINATIONS)]
pub(crate) struct RelayArgs {
    /// Destination: a webhook or broker URL (see docs/destinations.md), `stdout` (JSON lines, unacknowledged) or `null` (discards
    /// messages). Without it, `relay` warns before using stdout, or asks for confirmation on a terminal
    #[arg(
        long,
        env = "POSTHASTE_TO",
        hide_env_values = true,
        default_value = "stdout",
        value_name = "DESTINATION"
    )]
    pub(crate) to: String,

    /// Read --to from a file, for a URL that contains a secret
    #[arg(long, env = "POSTHASTE_TO_FILE", value_name = "FILE")]
    to_file: Option<String>,

    /// The name that --to has in the routes of relays with fan-out, so that this relay can publish its branch [default:
    /// recognized by its address]
    #[arg(long, env = "POSTHASTE_TO_NAME", value_name = "NAME")]
    to_name: Option<String>,

    #[command(flatten)]
    pub(super) routing: RoutingArgs,

    #[command(flatten)]
    pub(crate) limits: Limits,

    #[command(flatten)]
    failures: RetryArgs,

    #[command(flatten)]
    pub(crate) listen: ListenArgs,

    #[command(flatten)]
    pub(super) http: HttpArgs,

    #[command(flatten)]
    pub(crate) logs: LogArgs,
}

/// Options for named destinations and routes, which the configuration file defines.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = DESTINATIONS)]
pub(super) struct RoutingArgs {
    /// Publish only to these destinations, and leave the others to other relays [default: all]
    #[arg(long, value_name = "NAME", env = "POSTHASTE_SERVE", value_delimiter = ',')]
    pub(super) serve: Vec<String>,

    /// Replace the file's routes: `EVENT_TYPE=DESTINATION` or `EVENT_TYPE@AGGREGATE_TYPE=DESTINATION`. Patterns may
    /// contain * and ?. The first match wins. `EVENT_TYPE=A,B` sends each message to both
    #[arg(long, value_name = "ROUTE", env = "POSTHASTE_ROUTE", value_delimiter = ',')]
    route: Vec<String>,

    /// Add the header x-outbox-position, with which a consumer can discard stale messages
    #[arg(long, env = "POSTHASTE_SEND_POSITION")]
    send_position: bool,

    /// Set a key of the --to destination (KEY=VALUE) or of a named one (destinations.NAME.KEY=VALUE)
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// When the relay exits. By default it runs until a signal.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
#[command(next_help_heading = EXIT)]
struct ExitArgs {
    /// After one round, which publishes up to 2,048 messages. It does not wait for an unavailable destination
    #[arg(long)]
    once: bool,

    /// When no message can be published. It waits out an outage, but delayed, blocked, paused and unrouted messages stay
    /// pending, as do those that wait for a retry. The summary names failed and unrouted messages by event type
    #[arg(long)]
    drain: bool,

    /// After this time (units: ms, s, m, h, d)
    #[arg(long = "for", value_name = "TIME", value_parser = durations::parse, allow_hyphen_values = true)]
    for_time: Option<Duration>,
}

/// Concurrency, buffer and time limits.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Limits")]
#[expect(clippy::struct_excessive_bools, reason = "they describe independent options")]
pub(crate) struct Limits {
    /// Relay name shown by `posthaste status` [default: host and process id]
    #[arg(long, value_name = "NAME", env = "POSTHASTE_NAME", help_heading = STARTUP)]
    name: Option<String>,

    /// Maximum number of concurrent publishes
    #[arg(long, value_name = "N", env = "POSTHASTE_MAX_IN_FLIGHT")]
    #[arg(default_value = "256", value_parser = at_least_one, allow_hyphen_values = true)]
    max_in_flight: NonZeroUsize,

    /// Always allow --max-in-flight concurrent publishes, instead of adapting to what the destination sustains
    #[arg(long, env = "POSTHASTE_FIXED_CONCURRENCY")]
    fixed_concurrency: bool,

    /// Maximum number of buffered messages
    #[arg(long, value_name = "N", env = "POSTHASTE_WINDOW_ROWS")]
    #[arg(default_value = "4096", value_parser = at_least_one, allow_hyphen_values = true)]
    window_rows: NonZeroUsize,

    /// Maximum size of the buffer. A larger message is buffered alone
    #[arg(long, value_name = "BYTES", env = "POSTHASTE_WINDOW_BYTES")]
    #[arg(default_value = "67108864", value_parser = at_least_one, allow_hyphen_values = true)]
    window_bytes: NonZeroUsize,

    /// Maximum number of outcomes recorded per transaction
    #[arg(long, value_name = "N", env = "POSTHASTE_SETTLE_BATCH")]
    #[arg(default_value = "1000", value_parser = at_least_one, allow_hyphen_values = true)]
    settle_batch: NonZeroUsize,

    /// Time to wait for more outcomes before recording a batch. Unless this is set, outcomes that nothing waits for
    /// are collected for four times --poll-interval instead
    #[arg(long, value_name = "TIME", env = "POSTHASTE_SETTLE_LINGER")]
    #[arg(default_value = "2ms", value_parser = durations::parse, allow_hyphen_values = true)]
    settle_linger: Duration,

    #[arg(skip)]
    settle_linger_is_set: bool,

    /// Lease duration. After a crash, another relay takes over within this time
    #[arg(long, value_name = "TIME", env = "POSTHASTE_LEASE")]
    #[arg(default_value = "10s", value_parser = durations::parse, allow_hyphen_values = true)]
    pub(crate) lease: Duration,

    /// Timeout for one publish attempt
    #[arg(long, value_name = "TIME", env = "POSTHASTE_PUBLISH_TIMEOUT")]
    #[arg(default_value = "10s", value_parser = durations::parse, allow_hyphen_values = true)]
    pub(crate) publish_timeout: Duration,

    /// Time to wait for in-flight messages at shutdown. With --once or --drain, also how long database calls may fail
    #[arg(long, value_name = "TIME", env = "POSTHASTE_DRAIN_TIMEOUT")]
    #[arg(default_value = "30s", value_parser = durations::parse, allow_hyphen_values = true)]
    drain_timeout: Duration,

    /// Polling interval while messages are arriving; --idle-poll caps it. A longer one puts less load on the database,
    /// and 2ms removes most of the wait
    #[arg(long, value_name = "TIME", env = "POSTHASTE_POLL_INTERVAL")]
    #[arg(default_value = "25ms", value_parser = durations::parse, allow_hyphen_values = true)]
    poll_interval: Duration,

    /// Polling interval while idle. Unless this is set, it is 10ms per outbox if that is longer
    #[arg(long, value_name = "TIME", env = "POSTHASTE_IDLE_POLL")]
    #[arg(default_value = "500ms", value_parser = durations::parse, allow_hyphen_values = true)]
    idle_poll: Duration,

    #[arg(skip)]
    idle_poll_is_set: bool,

    /// Interval between retention cleanups. One relay runs them at a time
    #[arg(long, value_name = "TIME", env = "POSTHASTE_UPKEEP_EVERY")]
    #[arg(default_value = "1m", value_parser = durations::parse, allow_hyphen_values = true)]
    upkeep_every: Duration,

    /// Exit with an error if the database or a destination is unreachable at startup, instead of waiting
    #[arg(long, env = "POSTHASTE_FAIL_FAST", help_heading = STARTUP)]
    pub(crate) fail_fast: bool,
}

/// Retry, dead-letter and retention options.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Retries and retention")]
struct RetryArgs {
    /// Dead-letter a message after this many failed attempts. Outages and backpressure do not count. Setting this also
    /// disables --grace-period and the grace period for unroutable messages
    #[arg(long, value_name = "N", env = "POSTHASTE_MAX_ATTEMPTS")]
    #[arg(default_value = "5", value_parser = at_least_one_u32, allow_hyphen_values = true)]
    max_attempts: NonZeroU32,

    #[arg(skip)]
    max_attempts_is_set: bool,

    /// How long a destination or target may fail every message, as with HTTP 401, 404 or 500, before those failures
    /// count as attempts. May be 0s
    #[arg(long, value_name = "TIME", env = "POSTHASTE_GRACE_PERIOD")]
    #[arg(default_value = "24h", value_parser = durations::parse_delay_or_zero, allow_hyphen_values = true)]
    grace_period: Duration,

    /// How the retry delay grows
    #[arg(long, value_enum, value_name = "HOW", env = "POSTHASTE_RETRY_BACKOFF")]
    #[arg(default_value = "exponential")]
    retry_backoff: Backoff,

    /// Maximum delay before the first retry, or the exact delay with `--retry-backoff fixed`. May be 0s
    #[arg(long, value_name = "TIME", env = "POSTHASTE_RETRY_BASE")]
    #[arg(default_value = "1s", value_parser = durations::parse_wait, allow_hyphen_values = true)]
    retry_base: Duration,

    /// Maximum retry delay. Ignored with `--retry-backoff fixed`
    #[arg(long, value_name = "TIME", env = "POSTHASTE_RETRY_CAP")]
    #[arg(default_value = "5m", value_parser = durations::parse, allow_hyphen_values = true)]
    retry_cap: Duration,

    /// What happens to a key's later messages when one is dead-lettered
    #[arg(long, value_enum, value_name = "POLICY", env = "POSTHASTE_ON_DEAD", default_value = "skip")]
    on_dead: OnDead,

    /// Retention of published messages: a duration, `forever`, or `delete` to delete them immediately. If it is set,
    /// --drain deletes expired messages before it exits
    #[arg(long, value_name = "TIME", env = "POSTHASTE_RETAIN")]
    #[arg(default_value = "7d", value_parser = retain, allow_hyphen_values = true)]
    retain: Retain,

    #[arg(skip)]
    retain_is_set: bool,

    /// Retention of idempotency keys, during which duplicates are detected
    #[arg(long, value_name = "TIME", env = "POSTHASTE_KEEP_IDEMPOTENCY_KEYS")]
    #[arg(default_value = "30d", value_parser = durations::parse, allow_hyphen_values = true)]
    keep_idempotency_keys: Duration,

    /// Retention of inbox entries: a duration or `forever`
    #[arg(long, value_name = "TIME", env = "POSTHASTE_KEEP_INBOX")]
    #[arg(default_value = "30d", value_parser = durations::parse_or_forever, allow_hyphen_values = true)]
    keep_inbox: durations::OrForever,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum OnDead {
    /// They are published without it
    Skip,
    /// They wait until it is redriven or discarded
    Park,
}

const EXAMPLES: &str = "\
Messages are published at least once, and in enqueue order per key (aggregate type and id). Several \
relays can share a table; on SQLite one works and the others stand by. On PostgreSQL, producers wake \
an idle relay. Through a connection pooler that needs --listen-url; otherwise the relay polls.

Options override environment variables, which override the --config file. `posthaste config check` \
prints the result. See docs/relay.md.

The first SIGTERM or Ctrl-C finishes in-flight messages and exits. A second one abandons them, and the \
next relay publishes them again. The relay waits for an unreachable destination unless --fail-fast or --once is \
set. It waits for the database too, except with --fail-fast, --once, --drain or --for.

To watch messages, use `posthaste tail`. Use stdout only to export them: a line counts as published once it is written, even if \
the reader never handles it. Each line has id, idempotency_key, event_type, aggregate_type, \
aggregate_id, content_type, headers, attempt, enqueued_at, and `payload` (a string) or `payload_base64` \
(if it is not UTF-8). A tombstone has neither. With several outboxes it also has `outbox`. If stdout is closed, the relay exits with code 1 and \
unwritten messages stay pending.

Examples:
  posthaste relay --to https://shop.example/hooks --set secret_file=/run/secrets/webhook
  posthaste relay --to 'amqp://rabbit.internal/shop?exchange=events'
  posthaste relay --to stdout --drain > events.ndjson
  posthaste relay --config posthaste.toml --drain --strict
  posthaste relay --config posthaste.toml --http 127.0.0.1:9186
  posthaste relay --to null --for 10s --lease 5s --log-format json";

impl Args {
    pub(super) fn drain(&self) -> Result<Option<Drain>, Failure> {
        if self.strict && !self.until.drain {
            return Err(Failure::bad_input("--strict requires --drain"));
        }
        Ok(self.until.drain.then(|| Drain::new(self.strict)))
    }

    pub(super) fn options(&self) -> Options {
        let until = match self.until {
            ExitArgs { once: true, .. } => Until::Once,
            ExitArgs { drain: true, .. } => Until::Drained,
            ExitArgs { for_time, .. } => for_time.map_or(Until::Stopped, Until::Elapsed),
        };
        let Limits { fail_fast, drain_timeout, .. } = self.settings.limits;
        Options { until, fail_fast, patience: drain_timeout }
    }
}

impl RelayArgs {
    pub(super) fn name(&self) -> String {
        self.limits.name.clone().unwrap_or_else(host_and_process)
    }

    /// Reads secrets from their files, and records which settings are explicit.
    pub(crate) fn resolve(&mut self, sources: &Sources) -> Result<(), Failure> {
        self.failures.retain_is_set = sources.is_set("retain");
        self.failures.max_attempts_is_set = sources.is_set("max_attempts");
        self.limits.settle_linger_is_set = sources.is_set("settle_linger");
        self.limits.idle_poll_is_set = sources.is_set("idle_poll");
        if let Some(to) = sources.secret("to", "to_file")? {
            self.to = to;
        }
        if let Some(url) = sources.secret("listen_url", "listen_url_file")? {
            self.listen.listen_url = Some(url);
        } else {
            // The file is unset, or `--listen-url` overrides it.
            self.listen.listen_url_file = None;
        }
        Ok(())
    }

    /// The value of `--to-name`. An empty variable counts as not set.
    pub(crate) fn publisher_name(&self) -> Option<&str> {
        self.to_name.as_deref().map(str::trim).filter(|name| !name.is_empty())
    }

    /// The idle polling interval of each of this many outboxes.
    pub(super) fn idle_poll(&self, outboxes: usize) -> Duration {
        if self.limits.idle_poll_is_set { self.limits.idle_poll } else { default_idle_poll(outboxes) }
    }

    /// The value of `--retain`, unless it was left at its default.
    pub(crate) fn explicit_retain(&self) -> Option<Retain> {
        self.failures.retain_is_set.then_some(self.failures.retain)
    }

    /// The settings that affect database connections.
    pub(crate) fn database_settings(&self) -> Settings {
        Settings { listen: self.listen.clone(), lease: Some(self.limits.lease), ..Settings::default() }
    }

    /// The retry policy of a destination. Its unset options default to the relay's.
    pub(super) fn retry(&self, destination: &DestinationArgs) -> RetryPolicy {
        let defaults = &self.failures;
        let base = destination.retry_base.unwrap_or(defaults.retry_base);
        let policy = match destination.retry_backoff.unwrap_or(defaults.retry_backoff) {
            Backoff::Exponential => {
                RetryPolicy::exponential(base, destination.retry_cap.unwrap_or(defaults.retry_cap))
            }
            Backoff::Fixed => RetryPolicy::fixed(base),
        };
        // The policy has the same default limit, but an explicit one overrides grace periods.
        let limit =
            destination.max_attempts.or(defaults.max_attempts_is_set.then_some(defaults.max_attempts));
        limit.map_or(policy, |limit| policy.max_attempts(limit.get()))
    }

    /// Applies every setting except the destinations.
    pub(crate) fn configure(&self, builder: RelayBuilder) -> RelayBuilder {
        let (limits, failures) = (&self.limits, &self.failures);
        let on_dead = match failures.on_dead {
            OnDead::Skip => DeadPolicy::Skip,
            OnDead::Park => DeadPolicy::Park,
        };
        let builder =
            if limits.settle_linger_is_set { builder.settle_linger(limits.settle_linger) } else { builder };
        let builder = self.explicit_retain().into_iter().fold(builder, RelayBuilder::retain);
        builder
            .name(self.name())
            .max_in_flight(limits.max_in_flight.get())
            .fixed_concurrency(limits.fixed_concurrency)
            .send_position(self.routing.send_position)
            .grace_period(failures.grace_period)
            .window_rows(limits.window_rows.get())
            .window_bytes(limits.window_bytes.get())
            .settle_batch(limits.settle_batch.get())
            .lease(limits.lease)
            .publish_timeout(limits.publish_timeout)
            .drain_timeout(limits.drain_timeout)
            .poll_interval(limits.poll_interval)
            .idle_poll(limits.idle_poll)
            .upkeep_every(limits.upkeep_every)
            .retry(self.retry(&DestinationArgs::default()))
            .on_dead(on_dead)
            .keep_idempotency_keys(failures.keep_idempotency_keys)
            .keep_inbox(failures.keep_inbox.0)
    }
}

fn host_and_process() -> String {
    let process = std::process::id();
    match std::fs::read_to_string("/proc/sys/kernel/hostname") {
        Ok(host) if !host.trim().is_empty() => format!("{}:{process}", host.trim()),
        _ => format!("pid {process}"),
    }
}

fn retain(text: &str) -> Result<Retain, String> {
    match text {
        "forever" => Ok(Retain::Forever),
        "delete" => Ok(Retain::DeleteOnSettle),
        _ => match durations::parse(text) {
            Ok(time) => Ok(Retain::For(time)),
            Err(error) => Err(format!("{error}; or use `forever` or `delete`")),
        },
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Relay {
        #[command(flatten)]
        args: RelayArgs,
    }

    #[test]
    fn only_the_default_idle_poll_grows_with_the_outboxes() {
        let mut args = Relay::parse_from(["relay"]).args;
        assert_eq!([1, 50, 500].map(|outboxes| args.idle_poll(outboxes).as_millis()), [500, 500, 5_000]);
        args.limits.idle_poll_is_set = true;
        assert_eq!(args.idle_poll(500).as_millis(), 500);
    }

    #[test]
    fn retry_delay_is_fixed_exponential_or_zero() {
        let policy = |arguments: &[&str], destination: &DestinationArgs| {
            Relay::parse_from([&["relay"], arguments].concat()).args.retry(destination)
        };
        let relay = DestinationArgs::default();
        assert_eq!(policy(&[], &relay), RetryPolicy::default());
        let fixed = ["--retry-backoff", "fixed", "--retry-base", "10m"];
        assert_eq!(policy(&fixed, &relay), RetryPolicy::fixed(Duration::from_mins(10)));
        assert_eq!(
            policy(&["--retry-backoff", "fixed", "--retry-base", "0s"], &relay).check().ok(),
            Some(())
        );
        let growing = DestinationArgs {
            retry_backoff: Some(Backoff::Exponential),
            retry_cap: Some(Duration::from_hours(1)),
            ..DestinationArgs::default()
        };
        let expected = RetryPolicy::exponential(Duration::from_mins(10), Duration::from_hours(1));
        assert_eq!(policy(&fixed, &growing), expected);
    }
}
