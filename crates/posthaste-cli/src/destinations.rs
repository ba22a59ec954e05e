//! The kinds of destination. Each has one file here and one line in [`KINDS`], which every command uses.

#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
mod null;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "redis")]
mod redis;
pub(crate) mod setting;
mod stdout;

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Error, Finding, PublishError, Publisher, async_trait};
use posthaste_connect::Parameters;

pub(crate) use self::null::Null;
pub(crate) use self::setting::Setting;
use self::setting::Type;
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
    stdout::KIND,
    null::KIND,
];

/// The start of a URL scheme, and the Cargo feature that provides it.
const FEATURES: [(&str, &str); 5] =
    [("amqp", "rabbitmq"), ("http", "http"), ("kafka", "kafka"), ("nats", "nats"), ("redis", "redis")];

/// Validates a destination without connecting to it.
type Configure = fn(Spec<'_>) -> Result<Box<dyn Config>, Error>;

/// A kind of destination.
pub(crate) struct Kind {
    /// The name in messages, such as `RabbitMQ`.
    pub(crate) name: &'static str,
    /// Its URL schemes. The first one identifies it in reports.
    pub(crate) schemes: &'static [&'static str],
    /// A typical value of `--to`.
    pub(crate) example: &'static str,
    /// Its configuration keys, in groups. A key that several kinds share must have one type.
    pub(crate) settings: &'static [&'static [Setting]],
    pub(crate) configure: Configure,
}

/// What the user specified about a destination.
pub(crate) struct Spec<'a> {
    pub(crate) url: &'a str,
    /// The kind's settings from the file, the environment and `--set`. They override the URL's parameters.
    pub(crate) settings: Parameters,
    /// The publisher must end every attempt within this time.
    pub(crate) publish_timeout: Duration,
}

/// A validated destination.
#[async_trait]
pub(crate) trait Config: Send + Sync {
    /// Creates the publisher. It succeeds even if the server is down.
    fn start(&self) -> Result<Arc<dyn Client>, Failure>;

    /// Settings that are accepted but not applied as given.
    fn warnings(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Runs [`Client::diagnose`] on a temporary connection, without publishing or changing anything.
    async fn probe(&self) -> Result<Vec<Finding>, Failure> {
        check_and_close(self.start()?).await
    }

    /// Creates the publishers for a benchmark. A kind may redirect them to a temporary resource with the given name.
    async fn start_benchmark(&self, _name: &str) -> Result<BenchmarkClients, Failure> {
        let client = self.start()?;
        Ok(BenchmarkClients { baseline: client.clone(), client })
    }
}

/// The publishers of a benchmark.
pub(crate) struct BenchmarkClients {
    /// Used by the relay.
    pub(crate) client: Arc<dyn Client>,
    /// Measured without a relay or database, for comparison.
    pub(crate) baseline: Arc<dyn Client>,
}

/// A running publisher.
#[async_trait]
pub(crate) trait Client: Publisher {
    /// As [`Publisher::probe`], and also returns risks and what could not be verified.
    async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        self.probe().await.map(|()| Vec::new())
    }

    /// A known reason why publishing would fail now, for `/readyz`. Does no I/O.
    fn fault(&self) -> Option<String> {
        None
    }

    /// Completes with the reason once publishing has become impossible for good, which stops the relay.
    async fn terminated(&self) -> String {
        std::future::pending().await
    }

    /// Closes the connections. May be called more than once.
    async fn close(&self) {}
}

async fn check_and_close(client: Arc<dyn Client>) -> Result<Vec<Finding>, Failure> {
    let result = client.diagnose().await;
    client.close().await;
    result.map_err(|error| Failure::failed(error.reason()))
}

impl Kind {
    /// Finds the kind of `to`. Errors name `origin` instead of quoting the value, which may hold a secret.
    pub(crate) fn of(to: &str, origin: &str) -> Result<&'static Self, Failure> {
        let scheme = to.trim().split(':').next().unwrap_or_default().to_ascii_lowercase();
        let matches =
            |kind: &&Self| kind.schemes.contains(&&*scheme) && kind.example.contains(':') == to.contains(':');
        if let Some(kind) = KINDS.iter().find(matches) {
            return Ok(kind);
        }
        Err(missing_feature(&scheme).map_or_else(
            || {
                Failure::bad_input(format!("{origin} names no destination that the relay supports"))
                    .hint(format!("use one of: {}", examples().join(", ")))
            },
            |failure| failure.at(origin),
        ))
    }

    /// Whether a configuration key is one of this kind's.
    pub(crate) fn accepts(&self, key: &str) -> bool {
        setting::find(key).is_some_and(|(name, _)| self.keys().any(|(own, _)| *own == name))
    }

    pub(crate) fn is_stdout(&self) -> bool {
        self.name == stdout::KIND.name
    }

    fn keys(&self) -> impl Iterator<Item = &'static Setting> + use<> {
        self.settings.iter().copied().flatten().chain(setting::COMMON)
    }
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

fn examples() -> Vec<&'static str> {
    kinds().map(|kind| kind.example).collect()
}
