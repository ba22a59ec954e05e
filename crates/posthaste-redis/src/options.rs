//! The settings of a Redis destination.

use std::num::NonZeroU32;
use std::time::Duration;

use posthaste::{Error, Finding, MAX_DELAY};
use posthaste_connect::{Endpoint, Host, Overrides, Parameters, Secret, Template, Tls, TlsOptions, invalid};

/// Redis's default `proto-max-bulk-len`.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 512 * 1024 * 1024;
const DEFAULT_BATCH_SIZE: usize = 256;
const MAX_BATCH_SIZE: usize = 10_000;

/// Validated settings of a [`RedisPublisher`](crate::RedisPublisher).
#[derive(Debug, Clone)]
pub struct RedisOptions {
    pub(crate) host: Host,
    pub(crate) database: u32,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<Secret>,
    pub(crate) tls: Option<Tls>,
    pub(crate) stream: Template,
    pub(crate) create_stream: bool,
    pub(crate) maxlen: Option<NonZeroU32>,
    pub(crate) maxlen_approximate: bool,
    pub(crate) replicas: u16,
    wait_timeout: Option<Duration>,
    pub(crate) max_message_bytes: usize,
    pub(crate) batch_size: usize,
    pub(crate) batch_linger: Duration,
    pub(crate) overrides: Overrides,
    pub(crate) publish_timeout: Duration,
}

impl RedisOptions {
    /// Parses `redis://user:password@host:6379/0?stream=events`, or `rediss://…` for TLS.
    ///
    /// # Errors
    /// The URL is malformed, `stream` is missing, a parameter is unknown or invalid, or a file is unreadable.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        Self::from_settings(url, Parameters::default())
    }

    /// Parses a URL whose parameters `settings` override. Their values need no percent-encoding.
    ///
    /// # Errors
    /// As [`from_url`](Self::from_url).
    pub fn from_settings(url: &str, settings: Parameters) -> Result<Self, Error> {
        let Endpoint { scheme, hosts, path, mut parameters, .. } = Endpoint::parse(url, settings)?;
        if !matches!(&*scheme, "redis" | "rediss") {
            return Err(invalid("a Redis URL begins with redis:// or rediss://"));
        }
        let [host] = <[Host; 1]>::try_from(hosts)
            .map_err(|_| invalid("a Redis URL takes one host; Cluster and Sentinel are not supported"))?;
        let database = match path.trim_end_matches('/') {
            "" => 0,
            path => path.parse().map_err(|_| invalid("the path of a Redis URL must be a database number"))?,
        };
        let stream = parameters.take("stream");
        let stream = stream.ok_or_else(|| invalid("stream is required, as in redis://host?stream=events"))?;
        // As in redis-cli, a single credential is the password.
        let (user, password) = match (parameters.take("user"), parameters.take_secret("password")?) {
            (password, None) => (None, password.map(Secret::from)),
            both => both,
        };
        let uses_tls = parameters.take_bool("tls")? == Some(true) || scheme == "rediss";
        parameters.alias("wait_replicas", "wait");
        let options = Self {
            host,
            database: parameters.take_integer("db")?.unwrap_or(database),
            user,
            password,
            tls: TlsOptions::take_from(&mut parameters, uses_tls)?.map(Tls::new).transpose()?,
            stream: Template::parse("stream", &stream)?,
            create_stream: parameters.take_bool("create_stream")?.unwrap_or(true),
            maxlen: parameters.take_integer("maxlen")?,
            maxlen_approximate: parameters.take_bool("maxlen_approximate")?.unwrap_or(false),
            replicas: parameters.take_integer("wait")?.unwrap_or(0),
            wait_timeout: parameters.take_duration("wait_timeout")?,
            max_message_bytes: parameters
                .take_integer("max_message_bytes")?
                .map_or(DEFAULT_MAX_MESSAGE_BYTES, std::num::NonZeroUsize::get),
            batch_size: parameters.take_integer("batch_size")?.unwrap_or(DEFAULT_BATCH_SIZE),
            batch_linger: parameters.take_delay("batch_linger")?.unwrap_or_default(),
            overrides: Overrides::take_from(&mut parameters)?,
            publish_timeout: Duration::from_secs(8),
        };
        parameters.deny_unknown("docs/redis.md")?;
        if options.wait_timeout.is_some() && options.replicas == 0 {
            return Err(invalid("wait_timeout requires wait, the number of replicas"));
        }
        if !(1..=MAX_BATCH_SIZE).contains(&options.batch_size) {
            return Err(invalid("batch_size must be from 1 to 10000; 1 turns batches off"));
        }
        Ok(options)
    }

    /// Sets the content type of payloads that were enqueued without one, such as `application/json`. Default: none.
    ///
    /// # Errors
    /// It is not a MIME type.
    pub fn default_content_type(mut self, content_type: &str) -> Result<Self, Error> {
        self.overrides.set_content_type(content_type)?;
        Ok(self)
    }

    /// Sets the published id by a template, such as `{outbox}:{message_id}`. Default: the idempotency key, or else the id.
    ///
    /// # Errors
    /// The template is invalid, or has neither `{message_id}` nor `{id}`.
    pub fn message_id(mut self, template: &str) -> Result<Self, Error> {
        self.overrides.set_message_id(template)?;
        Ok(self)
    }

    /// Limits one publish, including connecting and `WAIT`. Default: 8 s. Keep it below the relay's timeout, so that
    /// a connection that stops answering is replaced.
    #[must_use]
    pub fn publish_timeout(self, timeout: Duration) -> Self {
        Self { publish_timeout: timeout.min(MAX_DELAY), ..self }
    }

    /// The timeout of `WAIT`. It must end before the publish does, or the connection would look dead and be replaced.
    pub(crate) fn wait_timeout(&self) -> Duration {
        self.wait_timeout.unwrap_or(self.publish_timeout / 4).min(self.publish_timeout / 4 * 3)
    }

    /// A warning if `wait_timeout` is too long for the publish timeout.
    #[doc(hidden)]
    pub fn wait_timeout_warning(&self) -> Option<Finding> {
        let (used, publish) = (self.wait_timeout(), self.publish_timeout);
        let configured = self.wait_timeout.filter(|configured| *configured > used)?;
        let message = format!(
            "wait_timeout ({configured:?}) is reduced to {used:?}, three quarters of the publish timeout ({publish:?})"
        );
        Some(Finding::warning("destination", message, "lower wait_timeout or raise the publish timeout"))
    }
}
