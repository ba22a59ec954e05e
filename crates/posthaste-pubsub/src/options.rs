//! The settings of a Pub/Sub destination.

use std::time::Duration;

use posthaste::{BatchKeys, Batching, Error, MAX_DELAY};
use posthaste_connect::cloud::{is_word, parse_endpoint, parse_url, take_batching, take_limit, take_region};
use posthaste_connect::watch_variable_or_home;
use posthaste_connect::{Overrides, Parameters, Proxy, Secret, Tls, TlsOptions, invalid};

pub(crate) const GLOBAL_ENDPOINT: &str = "https://pubsub.googleapis.com";
const EMULATOR_VARIABLE: &str = "PUBSUB_EMULATOR_HOST";
const MAX_REQUEST_BYTES: usize = 10_000_000;
/// A request has one ordering key, which carries 1 MB a second.
const BATCH_LIMITS: Batching = Batching::new(1000, BatchKeys::OneRun).max_bytes(1_000_000);

/// Validated settings of a [`PubSubPublisher`](crate::PubSubPublisher).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PubSubOptions {
    /// `projects/PROJECT/topics/TOPIC`.
    pub(crate) topic: String,
    pub(crate) endpoint: String,
    pub(crate) authenticate: bool,
    /// The credentials file's contents, for a reloading publisher. Any other reads the file for each session.
    pub(crate) credentials: Option<Secret>,
    pub(crate) tls: Option<Tls>,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) batching: Batching,
    pub(crate) max_message_bytes: usize,
    pub(crate) overrides: Overrides,
    pub(crate) publish_timeout: Duration,
}

impl PubSubOptions {
    /// Parses `pubsub://PROJECT/TOPIC` or `pubsub://projects/PROJECT/topics/TOPIC`. Without an `endpoint` parameter, it
    /// reads the variable `PUBSUB_EMULATOR_HOST`.
    ///
    /// # Errors
    /// The URL is malformed, a parameter is unknown or invalid, or a TLS file is unreadable.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        Self::from_settings(url, Parameters::default())
    }

    /// Parses a URL whose parameters `settings` override. Their values need no percent-encoding.
    ///
    /// # Errors
    /// As [`from_url`](Self::from_url).
    pub fn from_settings(url: &str, settings: Parameters) -> Result<Self, Error> {
        let (scheme, resource, mut parameters) = parse_url(url, settings)?;
        if scheme != "pubsub" {
            return Err(invalid("a Pub/Sub URL begins with pubsub://"));
        }
        let topic = parse_topic(&resource)?;
        let endpoint = take_endpoint(&mut parameters, std::env::var(EMULATOR_VARIABLE).ok().as_deref())?;
        let uses_tls = endpoint.starts_with("https:");
        let proxy = Proxy::take_from(&mut parameters)?;
        let is_proxy_tls = proxy
            .as_ref()
            .and_then(|proxy| proxy.server_for(&endpoint))
            .is_some_and(|server| server.uses_tls);
        let mut options = Self {
            topic,
            endpoint,
            authenticate: parameters.take_bool("authenticate")?.unwrap_or(uses_tls),
            credentials: None,
            tls: TlsOptions::take_from(&mut parameters, uses_tls || is_proxy_tls)?
                .map(Tls::new)
                .transpose()?,
            proxy,
            batching: take_batching(&mut parameters, BATCH_LIMITS)?,
            max_message_bytes: take_limit(&mut parameters, "max_message_bytes", MAX_REQUEST_BYTES)?
                .unwrap_or(MAX_REQUEST_BYTES),
            overrides: Overrides::take_from(&mut parameters)?,
            publish_timeout: Duration::from_secs(8),
        };
        parameters.deny_unknown("docs/pubsub.md")?;
        if options.authenticate {
            let default = ".config/gcloud/application_default_credentials.json";
            options.credentials = watch_variable_or_home("GOOGLE_APPLICATION_CREDENTIALS", default);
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

    /// Sets the proxy. Default: none, with one warning per process if `HTTP_PROXY` or `HTTPS_PROXY` is set.
    ///
    /// It does not apply to requests for access tokens, for which Google's library always follows those variables.
    #[must_use]
    pub fn proxy(self, proxy: Proxy) -> Self {
        Self { proxy: Some(proxy), ..self }
    }

    /// Limits one publish, including fetching a token and connecting. Default: 8 s. Keep it below the relay's timeout, so
    /// that a client that stops answering is replaced.
    #[must_use]
    pub fn publish_timeout(self, timeout: Duration) -> Self {
        Self { publish_timeout: timeout.min(MAX_DELAY), ..self }
    }
}

fn parse_topic(text: &str) -> Result<String, Error> {
    let parts: Vec<_> = text.trim_start_matches("pubsub.googleapis.com/").split('/').collect();
    let (["projects", project, "topics", topic] | [project, topic]) = parts[..] else {
        return Err(invalid(
            "a Pub/Sub URL is pubsub://PROJECT/TOPIC or pubsub://projects/PROJECT/topics/TOPIC",
        ));
    };
    // A project in a domain is written `example.com:project`.
    if !is_word(project, 255, "-_.:") || project.starts_with('.') {
        return Err(invalid("the Pub/Sub project must be its id or number, not its display name"));
    }
    if !is_word(topic, 255, "-_.~+%") || !topic.starts_with(char::is_alphabetic) || topic.starts_with("goog")
    {
        return Err(invalid(
            "a Pub/Sub topic begins with a letter but not with goog, has up to 255 letters, digits and -_.~+%, and has no \
             placeholders",
        ));
    }
    Ok(format!("projects/{project}/topics/{topic}"))
}

fn take_endpoint(parameters: &mut Parameters, emulator: Option<&str>) -> Result<String, Error> {
    let emulator = emulator.map(str::trim).filter(|host| !host.is_empty());
    match (parameters.take("endpoint"), emulator, take_region(parameters)?) {
        (Some(endpoint), ..) => parse_endpoint("endpoint", &endpoint),
        (_, Some(host), _) => {
            parse_endpoint(EMULATOR_VARIABLE, &format!("http://{}", host.trim_start_matches("http://")))
        }
        (.., Some(region)) => Ok(format!("https://{region}-pubsub.googleapis.com")),
        _ => Ok(GLOBAL_ENDPOINT.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_endpoint_comes_from_the_setting_the_emulator_or_the_region() {
        for (query, emulator, expected) in [
            ("", None, GLOBAL_ENDPOINT),
            ("region=Europe-West1", Some(""), "https://europe-west1-pubsub.googleapis.com"),
            ("region=europe-west1", Some("[::1]:8085"), "http://[::1]:8085"),
            ("", Some("http://emulator/"), "http://emulator"),
            (
                "endpoint=us-east1-pubsub.googleapis.com:443",
                Some("e:1"),
                "https://us-east1-pubsub.googleapis.com:443",
            ),
            ("endpoint=localhost:8085", None, "http://localhost:8085"),
            ("endpoint=HTTPS%3A%2F%2Fhost:8443/", None, "https://host:8443"),
        ] {
            let (.., mut parameters) =
                parse_url(&format!("pubsub://p/t?{query}"), Parameters::default()).unwrap();
            assert_eq!(take_endpoint(&mut parameters, emulator).unwrap(), expected);
        }
    }

    #[test]
    fn a_topic_is_named_in_any_usual_form() {
        for text in ["p/orders", "projects/p/topics/orders", "pubsub.googleapis.com/projects/p/topics/orders"]
        {
            assert_eq!(parse_topic(text).unwrap(), "projects/p/topics/orders");
        }
        assert_eq!(parse_topic("example.com:p/a+b").unwrap(), "projects/example.com:p/topics/a+b");
        for text in [
            "",
            "orders",
            "p/",
            "../t",
            "My Project/t",
            "p/1t",
            "p/goog",
            "p/{id}",
            "projects/p/subscriptions/s",
        ] {
            assert!(parse_topic(text).is_err(), "{text}");
        }
    }
}
