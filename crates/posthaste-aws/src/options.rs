//! The settings of an SQS or SNS destination.

use std::time::Duration;

use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use posthaste::{BatchKeys, Batching, Error, MAX_DELAY};
use posthaste_connect::cloud::{parse_endpoint, parse_url, take_batching, take_limit, take_region};
use posthaste_connect::watch_variable_or_home;
use posthaste_connect::{Overrides, Parameters, Proxy, Secret, invalid};

use crate::resource::{Resource, region_in};
use crate::service::{MAX_BYTES, Service};

const SERVICES: &[Service] = &[
    #[cfg(feature = "sns")]
    crate::sns::SERVICE,
    #[cfg(feature = "sqs")]
    crate::sqs::SERVICE,
];

/// Entries fail singly, so two of one key could leave a gap.
const BATCH_LIMITS: Batching = Batching::new(10, BatchKeys::OnePerKey);

/// Validated settings of an [`AwsPublisher`](crate::AwsPublisher).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct AwsOptions {
    pub(crate) service: &'static Service,
    pub(crate) resource: Resource,
    pub(crate) access_key: Option<(String, Secret)>,
    pub(crate) profile_files: EnvConfigFiles,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) batching: Batching,
    pub(crate) max_message_bytes: usize,
    pub(crate) overrides: Overrides,
    pub(crate) publish_timeout: Duration,
}

impl AwsOptions {
    /// Parses `sqs://QUEUE?region=eu-west-1` with a queue's name, URL or ARN, or `sns://TOPIC-ARN`.
    ///
    /// # Errors
    /// The URL is malformed, the feature of its service is off, or a parameter is unknown or invalid.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        Self::from_settings(url, Parameters::default())
    }

    /// Parses a URL whose parameters `settings` override. Their values need no percent-encoding.
    ///
    /// # Errors
    /// As [`from_url`](Self::from_url).
    pub fn from_settings(url: &str, settings: Parameters) -> Result<Self, Error> {
        let (scheme, resource, mut parameters) = parse_url(url, settings)?;
        let service = SERVICES.iter().find(|service| service.scheme == scheme).ok_or_else(|| {
            invalid("an AWS URL begins with sqs:// or sns://, and needs the Cargo feature of that name")
        })?;
        let mut resource = (service.parse)(&resource)?;
        if let Some(endpoint) = parameters.take("endpoint") {
            resource.endpoint = Some(parse_endpoint("endpoint", &endpoint)?);
        }
        resource.region = match (resource.region, take_region(&mut parameters)?) {
            (Some(own), Some(given)) if own != given => {
                return Err(invalid(format!("region is {given}, but the {} is in {own}", service.noun)));
            }
            (own, given) => own.or(given).or_else(|| region_in(resource.endpoint.as_ref()?)),
        };
        let access_key =
            match (parameters.take("access_key_id"), parameters.take_secret("secret_access_key")?) {
                (Some(id), Some(secret)) => Some((id, secret)),
                (None, None) => None,
                _ => return Err(invalid("access_key_id and secret_access_key must be set together")),
            };
        let profile_files =
            if access_key.is_none() { watch_profile_files() } else { EnvConfigFiles::default() };
        let options = Self {
            service,
            resource,
            access_key,
            profile_files,
            proxy: Proxy::take_from(&mut parameters)?,
            batching: take_batching(&mut parameters, BATCH_LIMITS)?,
            max_message_bytes: take_limit(&mut parameters, "max_message_bytes", MAX_BYTES)?
                .unwrap_or(service.default_max_bytes),
            overrides: Overrides::take_from(&mut parameters)?,
            publish_timeout: Duration::from_secs(8),
        };
        parameters.deny_unknown(&format!("docs/{scheme}.md"))?;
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

    /// Sets the proxy, also for STS and SSO but never for the metadata service of an instance or container. Default: none,
    /// with one warning per process if `HTTP_PROXY` or `HTTPS_PROXY` is set.
    #[must_use]
    pub fn proxy(self, proxy: Proxy) -> Self {
        Self { proxy: Some(proxy), ..self }
    }

    /// Limits one publish, including loading credentials and connecting. Default: 8 s. Keep it below the relay's timeout,
    /// so that a client that stops answering is replaced.
    #[must_use]
    pub fn publish_timeout(self, timeout: Duration) -> Self {
        Self { publish_timeout: timeout.min(MAX_DELAY), ..self }
    }
}

/// The profile files. A reloading publisher gets their current contents, and any other reads them for each session.
fn watch_profile_files() -> EnvConfigFiles {
    let config = watch_variable_or_home("AWS_CONFIG_FILE", ".aws/config");
    let credentials = watch_variable_or_home("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials");
    let mut files = EnvConfigFiles::builder()
        .include_default_config_file(config.is_none())
        .include_default_credentials_file(credentials.is_none());
    for (kind, text) in [(EnvConfigFileKind::Config, config), (EnvConfigFileKind::Credentials, credentials)] {
        if let Some(text) = text {
            files = files.with_contents(kind, text.expose());
        }
    }
    files.build()
}
