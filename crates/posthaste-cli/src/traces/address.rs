//! Names a destination as the messaging conventions do, without anything that could be a secret.

use std::sync::Arc;

use opentelemetry::KeyValue;
use posthaste_connect::{Endpoint, Parameters, Template, cloud, escape_credentials};
use reqwest::Url;

use crate::config::Sources;
use crate::destinations::Kind;

/// The placeholders whose values may be part of a span's name. The others are unbounded, or come from headers.
const SHOWN_PLACEHOLDERS: [&str; 3] = ["{event_type}", "{aggregate_type}", "{outbox}"];

/// Where a destination's messages go.
#[derive(Clone)]
pub(crate) struct Address {
    name: String,
    kind: &'static Kind,
    sources: Arc<Sources>,
    system: &'static str,
    /// The attributes that are the same for all messages.
    attributes: Vec<KeyValue>,
    /// RabbitMQ's exchange, or an empty string.
    exchange: String,
    topic: Topic,
}

/// A topic, subject, stream, queue or routing key.
#[derive(Clone)]
enum Topic {
    /// The publisher's target, or this name if it has none.
    Target(String),
    Fixed(String),
    /// A template that is shown in place of its results.
    Template(String),
}

impl Address {
    /// Describes the destination at the URL `to`. What cannot be parsed is left out.
    pub(crate) fn new(name: &str, kind: &'static Kind, to: &str, sources: &Sources) -> Self {
        Self::parse(name, kind, to, Arc::new(sources.clone()))
    }

    /// Describes the same destination at another URL.
    pub(super) fn moved_to(&self, to: &str) -> Self {
        Self::parse(&self.name, self.kind, to, self.sources.clone())
    }

    fn parse(name: &str, kind: &'static Kind, to: &str, sources: Arc<Sources>) -> Self {
        let scheme = kind.schemes.first().copied().unwrap_or_default();
        let (system, key) = match scheme {
            "amqp" => ("rabbitmq", "routing_key"),
            "kafka" => ("kafka", "topic"),
            "nats" => ("nats", "subject"),
            "redis" => ("redis", "stream"),
            "sqs" => ("aws_sqs", ""),
            "sns" => ("aws.sns", ""),
            "pubsub" => ("gcp_pubsub", ""),
            _ => (scheme, ""),
        };
        let server = Server::parse(scheme, kind.schemes, to.trim());
        let setting = |key: &str| {
            let in_url = || server.as_ref()?.parameters.get(key);
            sources.get(key).map(|value| value.text.as_str()).or_else(in_url).unwrap_or_default().to_owned()
        };
        let topic = match (scheme, &server) {
            ("sqs" | "sns" | "pubsub", _) => Topic::Fixed(cloud_resource(to).unwrap_or_default()),
            // A webhook's path is often a credential.
            ("http", Some(Server { host, port, .. })) => {
                Topic::Fixed(format!("{host}:{}", port.unwrap_or_default()))
            }
            (_, Some(_)) if !key.is_empty() => Topic::of_template(setting(key)),
            _ => Topic::Fixed(system.to_owned()),
        };
        let mut attributes = vec![
            KeyValue::new("messaging.system", system),
            KeyValue::new("posthaste.destination.name", name.to_owned()),
        ];
        if let Some(Server { host, port, .. }) = &server {
            attributes.push(KeyValue::new("server.address", host.trim_matches(['[', ']']).to_owned()));
            attributes.extend(port.map(|port| KeyValue::new("server.port", i64::from(port))));
        }
        let exchange = setting("exchange");
        Self { name: name.to_owned(), kind, sources, system, attributes, exchange, topic }
    }

    /// Adds the attributes for a message with this [target](posthaste::Publisher::target), and returns the name of its
    /// destination.
    pub(super) fn describe(&self, target: Option<String>, attributes: &mut Vec<KeyValue>) -> String {
        attributes.extend_from_slice(&self.attributes);
        let (key, mut name) = match &self.topic {
            Topic::Target(name) => ("messaging.destination.name", target.unwrap_or_else(|| name.clone())),
            Topic::Fixed(name) => ("messaging.destination.name", name.clone()),
            Topic::Template(template) => ("messaging.destination.template", template.clone()),
        };
        match self.system {
            "kafka" => {
                if let Some((topic, partition)) = name.strip_suffix(']').and_then(|it| it.split_once('[')) {
                    attributes
                        .push(KeyValue::new("messaging.destination.partition.id", partition.to_owned()));
                    name = topic.to_owned();
                }
            }
            "rabbitmq" => {
                if !name.is_empty() && matches!(self.topic, Topic::Target(_)) {
                    attributes
                        .push(KeyValue::new("messaging.rabbitmq.destination.routing_key", name.clone()));
                }
                name = match (self.exchange.as_str(), name.as_str()) {
                    ("", "") => "amq.default".to_owned(),
                    ("", only) | (only, "") => only.to_owned(),
                    (exchange, routing_key) => format!("{exchange}:{routing_key}"),
                };
            }
            _ => {}
        }
        if !name.is_empty() {
            attributes.push(KeyValue::new(key, name.clone()));
        }
        name
    }
}

#[cfg(test)]
impl Address {
    pub(super) fn null() -> Self {
        Self::new(
            "default",
            crate::destinations::find_kind("null", "to").unwrap(),
            "null",
            &Sources::default(),
        )
    }
}

impl Topic {
    fn of_template(text: String) -> Self {
        // With the shown placeholders removed, the rest must be literal.
        let rest = SHOWN_PLACEHOLDERS.iter().fold(text.clone(), |rest, shown| rest.replace(shown, ""));
        match Template::parse("topic", &rest).ok().as_ref().and_then(Template::as_literal) {
            Some(literal) if rest == text => Self::Target(literal.to_owned()),
            Some(_) => Self::Target(String::new()),
            None => Self::Template(text),
        }
    }
}

/// The first server in a destination's URL, and the URL's parameters.
struct Server {
    host: String,
    port: Option<u16>,
    parameters: Parameters,
}

impl Server {
    /// Parses the URL as its publisher does.
    fn parse(scheme: &str, schemes: &[&str], to: &str) -> Option<Self> {
        let url = match scheme {
            "http" => Url::parse(to).ok()?,
            "amqp" => Url::parse(&escape_credentials(to)).ok()?,
            "kafka" | "nats" | "redis" => {
                // NATS also takes a list of URLs.
                let to = schemes.iter().fold(to.to_owned(), |to, it| to.replace(&format!(",{it}://"), ","));
                let Endpoint { hosts, parameters, .. } = Endpoint::parse(&to, Parameters::default()).ok()?;
                let host = hosts.into_iter().next()?;
                return Some(Self { host: host.name, port: host.port, parameters });
            }
            _ => return None,
        };
        let mut parameters = Parameters::default();
        url.query_pairs().for_each(|(name, value)| parameters.push(&name, value));
        Some(Self { host: url.host_str()?.to_owned(), port: url.port_or_known_default(), parameters })
    }
}

/// The name of a queue or topic, which ends its URL, path or ARN.
fn cloud_resource(to: &str) -> Option<String> {
    let (_, resource, _) = cloud::parse_url(to, Parameters::default()).ok()?;
    resource.rsplit(['/', ':']).next().map(str::to_owned)
}
