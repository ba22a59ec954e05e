//! The kinds of destination. Each has one file here and one line in [`KINDS`], which every command uses.

#[cfg(any(feature = "sns", feature = "sqs"))]
mod aws;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
mod kafka;
mod kind;
#[cfg(feature = "nats")]
mod nats;
mod null;
#[cfg(feature = "pubsub")]
mod pubsub;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "redis")]
mod redis;
mod reloading;
mod setting;
mod stdout;

pub(crate) use self::kind::{BenchmarkClients, Client, Config, Kind, Spec};
pub(crate) use self::null::Null;
pub(crate) use self::reloading::reloading;
pub(crate) use self::setting::{Setting, Type};
use crate::failure::Failure;

const KINDS: &[Kind] = &[
    #[cfg(feature = "http")]
    http::KIND,
    #[cfg(feature = "rabbitmq")]
    rabbitmq::KIND,
    #[cfg(feature = "kafka")]
    kafka::KIND,
    #[cfg(feature = "nats")]
    nats::KIND,
    #[cfg(feature = "redis")]
    redis::KIND,
    #[cfg(feature = "sqs")]
    aws::SQS,
    #[cfg(feature = "sns")]
    aws::SNS,
    #[cfg(feature = "pubsub")]
    pubsub::KIND,
    stdout::KIND,
    null::KIND,
];

/// The start of a URL scheme, and the Cargo feature that provides it.
const FEATURES: [(&str, &str); 8] = [
    ("amqp", "rabbitmq"),
    ("http", "http"),
    ("kafka", "kafka"),
    ("nats", "nats"),
    ("pubsub", "pubsub"),
    ("redis", "redis"),
    ("sns", "sns"),
    ("sqs", "sqs"),
];

/// Finds the kind of `to`. Errors name `origin` instead of quoting the value, which may contain a secret.
pub(crate) fn find_kind(to: &str, origin: &str) -> Result<&'static Kind, Failure> {
    let scheme = to.trim().split(':').next().unwrap_or_default().to_ascii_lowercase();
    let matches =
        |kind: &&Kind| kind.schemes.contains(&&*scheme) && kind.example.contains(':') == to.contains(':');
    if let Some(kind) = kinds().find(matches) {
        return Ok(kind);
    }
    if let Some(failure) = missing_feature(&scheme) {
        return Err(failure.at(origin));
    }
    let examples: Vec<_> = kinds().map(|kind| kind.example).collect();
    Err(Failure::bad_input(format!("{origin} names no destination that the relay supports"))
        .hint(format!("use one of: {}", examples.join(", "))))
}

pub(crate) fn is_stdout(kind: &Kind) -> bool {
    kind.name == stdout::KIND.name
}

/// The error for a URL whose kind of destination was left out of this build.
pub(crate) fn missing_feature(url: &str) -> Option<Failure> {
    let is_built = |scheme: &str| kinds().any(|kind| kind.schemes.contains(&scheme));
    let (_, feature) = FEATURES.iter().find(|(start, _)| url.starts_with(start) && !is_built(start))?;
    let install = format!("cargo install --locked --path crates/posthaste-cli --features {feature}");
    let failure = Failure::bad_input(format!("this binary was built without the `{feature}` feature"));
    Some(failure.hint(format!("run `{install}`, or build the image in ops/docker")))
}

/// The kinds in this build.
pub(crate) fn kinds() -> impl Iterator<Item = &'static Kind> {
    KINDS.iter()
}

/// The kinds and their settings, for `--help`.
pub(crate) fn help() -> String {
    let describe = |kind: &Kind| {
        let keys = kind.keys().map(|(name, value_type)| match value_type {
            Type::Secret | Type::Secrets => format!("{name}, {name}_file"),
            Type::Map | Type::Headers => format!("{name}.NAME"),
            _ => (*name).to_owned(),
        });
        format!("  {}: {}\n      {}", kind.name, kind.example, keys.collect::<Vec<_>>().join(", "))
    };
    let kinds: Vec<_> = kinds().filter(|kind| !kind.settings.is_empty()).map(describe).collect();
    format!("Destinations and their keys for --set (see docs/destinations.md):\n{}", kinds.join("\n"))
}
