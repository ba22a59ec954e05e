//! The settings of a NATS destination.

use std::time::Duration;

use posthaste::{Error, MAX_DELAY};
use posthaste_connect::{CloudEvents, Endpoint, Overrides, Parameters, Template, Tls, TlsOptions, invalid};

use crate::credentials::Credentials;
use crate::subject::check_subject;

const DEFAULT_PORT: u16 = 4222;

/// Validated settings of a [`NatsPublisher`](crate::NatsPublisher).
#[derive(Debug, Clone)]
pub struct NatsOptions {
    pub(crate) servers: Vec<String>,
    pub(crate) credentials: Credentials,
    pub(crate) tls: Option<Tls>,
    pub(crate) tls_first: bool,
    pub(crate) subject: Template,
    pub(crate) domain: Option<String>,
    pub(crate) inbox_prefix: String,
    pub(crate) cloud_events: Option<CloudEvents>,
    pub(crate) connect_timeout: Option<Duration>,
    pub(crate) overrides: Overrides,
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
        parameters.alias("js_domain", "domain");
        let domain = parameters.take("domain");
        if domain.as_deref().is_some_and(|domain| domain.contains('.') || check_subject(domain).is_err()) {
            return Err(invalid(
                "domain must be the name of a JetStream domain, without dots, wildcards or whitespace",
            ));
        }
        parameters.alias("handshake_first", "tls_first");
        let tls_first = parameters.take_bool("tls_first")?.unwrap_or(false);
        let uses_tls =
            parameters.take_bool("tls")?.unwrap_or(tls_first || parameters.get("ca_file").is_some())
                || scheme != "nats";
        if tls_first && !uses_tls {
            return Err(invalid("tls_first conflicts with tls=false"));
        }
        let options = Self {
            servers: hosts.iter().map(|host| host.address(DEFAULT_PORT)).collect(),
            credentials: Credentials::take_from(&mut parameters)?,
            tls: TlsOptions::take_from(&mut parameters, uses_tls)?.map(Tls::new).transpose()?,
            tls_first,
            subject,
            domain,
            inbox_prefix,
            cloud_events: CloudEvents::take_from(&mut parameters)?,
            connect_timeout: parameters.take_duration("connect_timeout")?,
            overrides: Overrides::take_from(&mut parameters)?,
            publish_timeout: Duration::from_secs(8),
        };
        parameters.deny_unknown("docs/nats.md")?;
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

    /// Limits one publish, from connecting to the acknowledgement. Default: 8 s.
    #[must_use]
    pub fn publish_timeout(self, timeout: Duration) -> Self {
        Self { publish_timeout: timeout.min(MAX_DELAY), ..self }
    }

    /// The time to connect to one server. If that took a whole publish, the other servers would never be tried.
    pub(crate) fn connect_timeout(&self) -> Duration {
        let leaves_time = |timeout: &Duration| self.servers.len() == 1 || *timeout < self.publish_timeout;
        self.connect_timeout.filter(leaves_time).unwrap_or(self.publish_timeout / 2)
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
