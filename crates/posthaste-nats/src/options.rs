//! The settings of a NATS destination.

use std::time::Duration;

use posthaste::{Error, MAX_DELAY};
use posthaste_connect::{CloudEvents, Endpoint, Parameters, Template, Tls, TlsOptions, invalid};

use crate::credentials::Credentials;
use crate::message::check_subject;

const DEFAULT_PORT: u16 = 4222;

/// Validated settings of a [`NatsPublisher`](crate::NatsPublisher).
#[derive(Debug, Clone)]
pub struct NatsOptions {
    pub(crate) servers: Vec<String>,
    pub(crate) credentials: Credentials,
    pub(crate) tls: Option<Tls>,
    pub(crate) subject: Template,
    pub(crate) inbox_prefix: String,
    pub(crate) cloud_events: Option<CloudEvents>,
    pub(crate) connect_timeout: Option<Duration>,
    pub(crate) publish_timeout: Duration,
}

impl NatsOptions {
    /// Parses `nats://user:password@host:4222,host2:4222?subject=events.{event_type}`, or `tls://…` for TLS.
    ///
    /// # Errors
    /// The URL is malformed, `subject` is missing, a parameter is unknown or invalid, or a file is unreadable.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        Self::from_settings(url, Parameters::default())
    }

    /// Parses a URL whose parameters `settings` override. Their values need no percent-encoding.
    ///
    /// # Errors
    /// As [`from_url`](Self::from_url).
    pub fn from_settings(url: &str, settings: Parameters) -> Result<Self, Error> {
        let Endpoint { scheme, hosts, path, mut parameters, .. } =
            Endpoint::parse(&merge_urls(url), settings)?;
        if !matches!(&*scheme, "nats" | "tls" | "nats+tls") || !path.is_empty() {
            return Err(invalid("expected nats://host?subject=… or tls://host?subject=…, without a path"));
        }
        let Some(subject) = parameters.take("subject") else {
            return Err(invalid("subject is required, as in nats://host?subject=events.{event_type}"));
        };
        let subject = Template::parse("subject", &subject)?;
        check_subject(&subject.sample()).map_err(|cause| invalid(format!("subject {cause}")))?;
        let inbox_prefix = parameters.take("inbox_prefix").unwrap_or_else(|| "_INBOX".into());
        check_subject(&inbox_prefix).map_err(|cause| invalid(format!("inbox_prefix {cause}")))?;
        let uses_tls =
            parameters.take_bool("tls")?.unwrap_or(parameters.get("ca_file").is_some()) || scheme != "nats";
        let options = Self {
            servers: hosts.iter().map(|host| host.address(DEFAULT_PORT)).collect(),
            credentials: Credentials::take_from(&mut parameters)?,
            tls: TlsOptions::take_from(&mut parameters, uses_tls)?.map(Tls::new).transpose()?,
            subject,
            inbox_prefix,
            cloud_events: CloudEvents::take_from(&mut parameters)?,
            connect_timeout: parameters.take_duration("connect_timeout")?,
            publish_timeout: Duration::from_secs(8),
        };
        parameters.deny_unknown("docs/nats.md")?;
        Ok(options)
    }

    /// Limits one publish, from connecting to the acknowledgement. Default: 8 s.
    #[must_use]
    pub fn publish_timeout(self, timeout: Duration) -> Self {
        Self { publish_timeout: timeout.min(MAX_DELAY), ..self }
    }
}

/// Turns `nats://login@a,nats://login@b`, as other NATS tools take it, into `nats://login@a,b`.
fn merge_urls(list: &str) -> String {
    let Some((scheme, _)) = list.split_once("://") else { return list.to_owned() };
    let separator = format!(",{scheme}://");
    match list.split_once(&separator).and_then(|(first, _)| first.rsplit_once('@')) {
        Some((start, _)) => list.replace(&format!(",{start}@"), ","),
        None => list.to_owned(),
    }
    .replace(&separator, ",")
}
